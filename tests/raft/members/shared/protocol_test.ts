/** Tests of the member protocol: the exact bytes of requests and replies, and the rejection of invalid messages. */
import { assert, assertEquals, assertThrows } from "@std/assert";
import { simpleConfiguration } from "../../../../raft/core/configuration.ts";
import type { Entry } from "../../../../raft/core/types.ts";
import { CborError, type CborValue } from "../../../../raft/common/encoding/cbor.ts";
import {
  type About,
  decodeReply,
  decodeRequest,
  encodeReply,
  encodeRequest,
  memberActions,
  type MemberReply,
  type MemberRequest,
} from "../../../../raft/members/shared/protocol.ts";
import type { Draft } from "../../../../raft/common/encoding/draft_codec.ts";
import { SeededRandom } from "../../../../raft/testing/seeded_random.ts";
import { mutate, randomBytes } from "../../common/encoding/random_values.ts";
import { itemOf, uncheckedItemOf, withChecksum } from "../../wire/checked_item.ts";
import { scaled } from "../../../support/scaled.ts";
import { slow } from "../../../support/slow.ts";

const configuration = simpleConfiguration(["n1#a", "n2#b"], ["n3#c"], {
  addresses: new Map([["n1#a", "a:1"], ["n2#b", "b:2"], ["n3#c", "c:3"]]),
  formerAddresses: ["d:4"],
});
const configurationFields: CborValue = [[["n1#a", "a:1", 1], ["n2#b", "b:2", 1], ["n3#c", "c:3", 0]], ["d:4"]];

const draft: Draft = { round: { number: 3, founder: "n1#a" }, clusterId: "7f", configuration };
const draftFields: CborValue = [[3, "n1#a"], "7f", configurationFields];

const about: About = {
  names: ["n1", "n2"],
  address: "a:1",
  leader: "n2#b",
  configuration,
  waiting: "",
  commitIndex: 2 ** 52,
  progress: [{ id: "n2#b", matchIndex: 7, isHeard: true }, { id: "n3#c", matchIndex: 0, isHeard: false }],
};
const aboutOfNewNode: About = {
  names: [],
  address: "",
  leader: "",
  configuration: null,
  waiting: "n4 waits: \u6c34",
  commitIndex: 0,
  progress: [],
};

const entries: readonly Entry[] = [
  { kind: "configuration", index: 1, term: 1, clusterTimeMs: 0, configuration },
  { kind: "command", index: 2, term: 2, clusterTimeMs: 9, data: Uint8Array.of(0xca, 0xfe) },
];

/**
 * Sample messages, at least one of each kind. Each is paired with the fields of its encoding, excluding the checksum.
 */
type Samples<Message extends { readonly kind: string }> = {
  readonly [Kind in Message["kind"]]: readonly (readonly [message: Message & { kind: Kind }, fields: CborValue[]])[];
};

const requests: Samples<MemberRequest> = {
  about: [[{ kind: "about" }, [1]]],
  promise: [[{ kind: "promise", round: draft.round, names: ["n1", "n2"] }, [2, [3, "n1#a"], ["n1", "n2"]]]],
  hold: [[{ kind: "hold", draft }, [3, draftFields]]],
  founded: [[{ kind: "founded", clusterId: "7f" }, [4, "7f"]]],
  change: memberActions.map((action) => [
    { kind: "change", change: { action, name: "n4", address: "d:4" } },
    [5, action, "n4", "d:4"],
  ]),
  quorum: [[{ kind: "quorum" }, [6]]],
  report: [[{ kind: "report" }, [7]]],
  entries: [[{ kind: "entries", term: 4, first: 5, last: 2 ** 52 }, [8, 4, 5, 2 ** 52]]],
  time: [[{ kind: "time" }, [9]]],
  upgrade: [[{ kind: "upgrade", version: 9 }, [10, 9]]],
  delay: [[{ kind: "delay" }, [11]]],
  canLead: [[{ kind: "canLead" }, [12]]],
};

const answers: Samples<MemberReply> = {
  about: [
    [{ kind: "about", about }, [
      1,
      ["n1", "n2"],
      "a:1",
      "n2#b",
      configurationFields,
      "",
      2 ** 52,
      [["n2#b", 7, true], ["n3#c", 0, false]],
    ]],
    [{ kind: "about", about: aboutOfNewNode }, [1, [], "", "", null, "n4 waits: \u6c34", 0, []]],
  ],
  promised: [
    [{ kind: "promised", draft, address: "b:2" }, [2, draftFields, "b:2"]],
    [{ kind: "promised", draft: null, address: "" }, [2, null, ""]],
  ],
  done: [[{ kind: "done" }, [3]]],
  refused: [[{ kind: "refused", reason: "later", round: 9, leader: "b:2" }, [4, "later", 9, "b:2"]]],
  busy: [[{ kind: "busy", reason: "soon" }, [5, "soon"]]],
  report: [[{
    kind: "report",
    report: {
      currentTerm: 6,
      logs: [[{ term: 1, first: 1, last: 1 }, { term: 3, first: 2, last: 8 }], []],
      held: [{ term: 3, first: 7, last: 8 }, { term: 1, first: 1, last: 1 }],
    },
  }, [7, 6, [[[1, 1, 1], [3, 2, 8]], []], [[3, 7, 8], [1, 1, 1]]]]],
  entries: [
    [{ kind: "entries", entries }, [8, [[1, 1, 2, 0, configurationFields], [2, 2, 0, 9, Uint8Array.of(0xca, 0xfe)]]]],
    [{ kind: "entries", entries: [] }, [8, []]],
  ],
  time: [[{ kind: "time", wallMs: 1_767_225_600_000 }, [9, 1_767_225_600_000]]],
  delay: [
    [{ kind: "delay", isManual: false, remainingMs: 500 }, [10, false, 500]],
    [{ kind: "delay", isManual: true, remainingMs: null }, [10, true, null]],
  ],
};

/** One direction of the protocol: requests or replies. */
interface Half<Message> {
  /** The name used in test titles. */
  readonly name: string;
  readonly samples: readonly (readonly [message: Message, fields: CborValue[]])[];
  /** Returns a frame. */
  readonly encode: (message: Message) => Uint8Array;
  readonly decode: (item: Uint8Array) => Message;
}

function testHalf<Message>({ name, samples, encode, decode }: Half<Message>): void {
  Deno.test(`member protocol: all ${name} have a sample`, () => {
    for (let code = 0; code < 256; code++) {
      if (samples.some(([, fields]) => fields[0] === code)) continue;
      assertThrows(() => decode(itemOf([code])), CborError, `${code} is unknown`, `code ${code} has no sample`);
    }
  });

  Deno.test(`member protocol: ${name} round-trip, and their bytes match the format`, () => {
    for (const [message, fields] of samples) {
      const frame = encode(message);
      const item = frame.subarray(4);
      assertEquals(new DataView(frame.buffer, frame.byteOffset).getUint32(0), item.length);
      assertEquals(item.toHex(), itemOf(fields).toHex());
      assertEquals(decode(item), message);
    }
  });

  Deno.test(`member protocol: any flipped bit or truncation in ${name} is detected`, () => {
    for (const [message] of samples) {
      const item = encode(message).slice(4);
      for (let bit = 0; bit < item.length * 8; bit++) {
        const damaged = item.slice();
        damaged[bit >>> 3] = (damaged[bit >>> 3] ?? 0) ^ (1 << (bit & 7));
        assertThrows(() => decode(damaged), CborError);
      }
      for (let length = 0; length < item.length; length++) {
        assertThrows(() => decode(item.subarray(0, length)), CborError);
      }
      assertThrows(() => decode(Uint8Array.of(...item, 0)), CborError);
    }
  });

  Deno.test(`member protocol: ${name} with the wrong number of fields, or of an unknown kind, are refused`, () => {
    for (const [, fields] of samples) {
      assertThrows(() => decode(itemOf(fields.slice(0, -1))), CborError);
      assertThrows(() => decode(itemOf([...fields, 0])), CborError);
      for (const count of [0, fields.length, fields.length + 2]) {
        assertThrows(() => decode(withChecksum(uncheckedItemOf(fields, count))), CborError);
      }
    }
    for (const code of [0, 99, 127, "about"]) assertThrows(() => decode(itemOf([code])), CborError);
  });

  slow.test(`member protocol fuzz: corrupted or random ${name} are either refused or re-encode to the same bytes`, () => {
    const random = new SeededRandom(name);
    let accepted = 0;
    for (let round = 0; round < scaled(30_000); round++) {
      const bytes = withChecksum(
        random.chance(0.1) ? randomBytes(random, 60) : mutate(random, uncheckedItemOf(random.pick(samples)[1])),
      );
      try {
        const message = decode(bytes);
        accepted++;
        assertEquals(encode(message).subarray(4).toHex(), bytes.toHex());
      } catch (error) {
        assert(error instanceof CborError, `${bytes.toHex()}: ${error}`);
      }
    }
    assert(accepted > scaled(300), `only ${accepted} mutants were accepted`);
  });
}

testHalf({
  name: "requests",
  samples: Object.values(requests).flat(),
  encode: encodeRequest,
  decode: decodeRequest,
});
testHalf({ name: "answers", samples: Object.values(answers).flat(), encode: encodeReply, decode: decodeReply });

Deno.test("member protocol: values that no member would send are refused", () => {
  const refuse = (decode: (item: Uint8Array) => unknown, fields: CborValue[], because: string): void => {
    assertThrows(() => decode(itemOf(fields)), CborError, because);
  };
  refuse(decodeRequest, [2, [3, ""], ["n1"]], "a member id of 0 characters");
  refuse(decodeRequest, [3, [[3, "n1#a"], "7f", [[], []]]], "it has no voters");
  refuse(decodeRequest, [5, "destroy", "n1", ""], "no such change of members");
  refuse(decodeRequest, [8, 1, 0, 5], "0 to 5 is not a range of entries");
  refuse(decodeRequest, [8, 1, 6, 5], "6 to 5 is not a range of entries");
  refuse(decodeRequest, [8, 1, 1, 2 ** 52 + 1], "2^52 is the limit");
  refuse(decodeReply, [1, [], "", "", null, "", 0, [["", 0, true]]], "a member id of 0 characters");
  refuse(decodeReply, [1, [], "", "", null, "", 2 ** 52 + 1, []], "2^52 is the limit");
  refuse(decodeReply, [7, 6, [[[1, 1, 4], [2, 4, 5]]], []], "runs of terms do not ascend");
  refuse(decodeReply, [7, 6, [[[2, 1, 4], [1, 5, 5]]], []], "runs of terms do not ascend");
  refuse(decodeReply, [8, [[0, 1, 1, 0, null]]], "index 0, term 1");
});
