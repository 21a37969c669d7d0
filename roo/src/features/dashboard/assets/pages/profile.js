// CPU and memory profiles of this node as a flame graph.

import { button, card, empty, loaded, pageHeader, searchField, segmented } from "../components/basics.js";
import { FlameGraph } from "../components/flame-graph.js";
import { report } from "../components/overlays.js";
import { table } from "../components/table.js";
import { ApiError, call } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { bytes, milliseconds, percent } from "../lib/format.js";
import { use } from "../lib/resources.js";
import { param } from "../lib/router.js";
import { isAdmin } from "../lib/session.js";

const FUNCTIONS_SHOWN = 15;

/** @type {Record<string, {title: string, path: string, seconds: number}>} */
const KINDS = {
  "": { title: "CPU, 5 s", path: "profile?seconds=5", seconds: 5 },
  long: { title: "CPU, 30 s", path: "profile?seconds=30", seconds: 30 },
  heap: { title: "Heap", path: "heap?", seconds: 0 },
  allocs: { title: "Allocations", path: "allocs?", seconds: 0 },
};

/** The latest profile of each kind, with and without runtime frames. @type {Map<string, import("../lib/resources.js").Resource<Record<string, FlameGraph>>>} */
const profiles = new Map();

/** @param {string} path @param {number} seconds */
async function record(path, seconds) {
  profiles.set(path, {});
  try {
    const { data } = await call("GET", `/debug/pprof/${path}&format=folded`, { timeout: (seconds + 120) * 1000 });
    const format = seconds ? (/** @type {number} */ value) => milliseconds(value / 1e6) : bytes;
    profiles.set(path, {
      data: { brief: new FlameGraph(data, format, false), all: new FlameGraph(data, format, true) },
    });
  } catch (error) {
    profiles.set(path, { error: ApiError.from(error) });
  }
}

export function profilePage() {
  const header = pageHeader("Profile", "Where this node spends CPU time and memory");
  const obstacle = whyUnavailable();
  if (obstacle) return [header, h("div.card", obstacle)];
  const { path, seconds } = Object.hasOwn(KINDS, param("kind")) ? KINDS[param("kind")] : KINDS[""];
  const profile = profiles.get(path);
  const isRecording = profile !== undefined && !profile.data && !profile.error;
  const kinds = Object.entries(KINDS).map(([name, { title }]) => [name, title]);
  const start = () => isRecording || record(path, seconds);
  let body;
  if (!profile) body = empty("No profile yet", "Choose a kind and select Record. The node keeps serving meanwhile.");
  else if (isRecording) body = h("div.loading", seconds ? `Recording for ${seconds} s…` : "Recording…");
  else body = loaded(profile, flame);
  return [
    header,
    h(
      "div.toolbar",
      searchField("Highlight functions"),
      segmented("Kind of profile", "kind", kinds),
      button("Download pprof", () => report(download(path, seconds), "Downloaded the profile")),
      button("Record", start, { class: "primary", "aria-busy": String(isRecording) }),
    ),
    h("div.card", body),
    profile?.data?.all.root.total ? card("Top functions", topFunctions(profile.data.all)) : null,
  ];
}

function whyUnavailable() {
  if (!isAdmin())
    return empty("Profiles need an admin token", "Log in with the root token, or one made with `--admin`.");
  const isOff = use("/debug/pprof/", { every: 60 }).error?.code === "not-found";
  return isOff && empty("Profiling is off on this node", "Start it with `--debug` or `ROO_DEBUG=true`.");
}

/** @param {Record<string, FlameGraph>} graphs */
function flame({ brief, all }) {
  if (!all.root.total) return empty("No samples", "The node was idle. Record again under load.");
  const frames = segmented("Frames", "frames", [
    ["", "Hide runtime"],
    ["all", "All frames"],
  ]);
  return (param("frames") ? all : brief).view(param("q"), frames);
}

/** @param {FlameGraph} graph */
function topFunctions({ self, format, root }) {
  const top = [...self].sort(([, one], [, other]) => other - one).slice(0, FUNCTIONS_SHOWN);
  return table(top, ([name]) => name, [
    ["Function", ([name]) => h("span.mono", { title: name }, name), "grow"],
    ["Self", ([, value]) => format(value), "number"],
    ["Share", ([, value]) => percent(value, root.total), "number"],
  ]);
}

/** A link could not send the session's secret. @param {string} path @param {number} seconds */
async function download(path, seconds) {
  const { data } = await call("GET", `/debug/pprof/${path}`, { timeout: (seconds + 120) * 1000, asBlob: true });
  const href = URL.createObjectURL(data);
  Object.assign(document.createElement("a"), { href, download: `${path.split("?")[0]}.pb.gz` }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}
