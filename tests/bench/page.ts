/**
 * Renders the results of a benchmark as one self-contained HTML page. The charts are inline SVG. The page has no
 * scripts and loads nothing from the network.
 *
 * @module
 */
import { chartSvg } from "./chart.ts";
import { escapeHtml, type Findings, tableHtml } from "./report.ts";

const style = `body{font:15px/1.5 system-ui,sans-serif;max-width:60rem;margin:2rem auto;padding:0 1rem;color:#222}
table{border-collapse:collapse;font-variant-numeric:tabular-nums}td,th{padding:.15rem .8rem;text-align:right}
td:first-child,th:first-child{text-align:left}tr:nth-child(even){background:#f3f3f3}
svg{display:block;max-width:100%;height:auto;margin:1rem 0}`;

/** Renders the page. */
export function pageHtml(title: string, findings: readonly Findings[]): string {
  const body = findings.map(({ tables, charts }) => tables.map(tableHtml).join("") + charts.map(chartSvg).join(""));
  return `<!DOCTYPE html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>${escapeHtml(title)}</title>
<style>${style}</style>
</head>
<body>
<h1>${escapeHtml(title)}</h1>
${body.join("")}</body>
</html>
`;
}
