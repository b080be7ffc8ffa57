#!/bin/sh
# Creates the certificates of `balsa tls init` in the current directory; see ../security.md.
# Keep the named curve, the key identifiers and the CA's unique name, because some TLS libraries depend on them.
set -eu

# The certificate authority.
openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -pkeyopt ec_param_enc:named_curve \
  -nodes -keyout ca.key -subj "/CN=balsa authority $(openssl rand -hex 4)" -out ca.csr
printf '%s\n' basicConstraints=critical,CA:TRUE keyUsage=critical,keyCertSign,cRLSign subjectKeyIdentifier=hash |
  openssl x509 -req -signkey ca.key -days 3650 -in ca.csr -extfile /dev/stdin -out ca.crt

# A node, with every host name and IP address that is used to reach it.
openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -pkeyopt ec_param_enc:named_curve \
  -nodes -keyout n1.key -subj "/CN=n1" -out n1.csr
printf '%s\n' subjectAltName=IP:10.0.0.1,DNS:localhost,IP:127.0.0.1,IP:::1 extendedKeyUsage=serverAuth,clientAuth \
  subjectKeyIdentifier=hash authorityKeyIdentifier=keyid,issuer |
  openssl x509 -req -CA ca.crt -CAkey ca.key -CAcreateserial -days 3650 -in n1.csr -extfile /dev/stdin -out n1.crt

# Clients and operators.
openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -pkeyopt ec_param_enc:named_curve \
  -nodes -keyout client.key -subj "/CN=client" -out client.csr
printf '%s\n' extendedKeyUsage=clientAuth subjectKeyIdentifier=hash authorityKeyIdentifier=keyid,issuer |
  openssl x509 -req -CA ca.crt -CAkey ca.key -CAcreateserial -days 3650 -in client.csr -extfile /dev/stdin -out client.crt
