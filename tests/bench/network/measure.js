// Inlined into each page. Each measurement returns its figures by name.

const TRANSFER_MS_MAX = 8000;

const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
const rate = (bytes, start) => ({ "Mbit/s": (bytes * 8) / 1000 / (performance.now() - start) });
const navigationTiming = () => performance.getEntriesByType("navigation")[0];

async function paints() {
  let largest;
  const observer = new PerformanceObserver((list) => {
    largest = list.getEntries().at(-1);
  });
  observer.observe({ type: "largest-contentful-paint", buffered: true });
  while (largest?.id !== "main") await sleep(50);

  return {
    "first paint, s": performance.getEntriesByName("first-contentful-paint")[0].startTime / 1000,
    "largest paint, s": largest.startTime / 1000,
    "load, s": navigationTiming().loadEventStart / 1000,
  };
}

async function download(bytes) {
  const start = performance.now();
  const reader = (await fetch(`/bytes/${bytes}`)).body.getReader();

  let received = 0;
  while (received < bytes && performance.now() - start < TRANSFER_MS_MAX) {
    received += (await reader.read()).value.length;
  }
  const figures = rate(received, start);
  await reader.cancel();
  return figures;
}

function upload(bytes) {
  const body = new Blob([new Uint8Array(bytes)]);
  const request = new XMLHttpRequest();
  const start = performance.now();

  return new Promise((resolve, reject) => {
    request.onloadend = () => (request.status === 200 ? resolve(rate(bytes, start)) : reject(request.status));
    request.upload.onprogress = ({ loaded }) => {
      if (performance.now() - start < TRANSFER_MS_MAX || loaded === bytes) return;
      resolve(rate(loaded, start));
      request.abort();
    };
    request.open("POST", "/upload");
    request.send(body);
  });
}

async function fetchSeconds(bytes) {
  const start = performance.now();
  await (await fetch(`/bytes/${bytes}`)).arrayBuffer();
  return (performance.now() - start) / 1000;
}

async function first() {
  return { "first 100 KB, s": await fetchSeconds(100_000) };
}

async function beside(bytes) {
  const cancel = new AbortController();
  const large = await fetch(`/bytes/${20 * bytes}`, { signal: cancel.signal });
  large.body.pipeTo(new WritableStream()).catch(() => {});
  await sleep(2500);

  const times = [];
  while (times.length < 5) times.push(await fetchSeconds(1000));
  cancel.abort();
  return { "1 KB beside a download, s": times.sort((a, b) => a - b)[2] };
}

addEventListener("load", async () => {
  const measure = { download, upload, first, beside }[location.pathname.slice(1)] ?? paints;
  const report = await measure(Number(location.search.slice(1))).then(
    (figures) => ({ figures }),
    (error) => ({ error: String(error) }),
  );

  const resources = performance.getEntriesByType("resource");
  report.protocols = [...new Set(resources.map((entry) => entry.nextHopProtocol).filter(Boolean))];
  report.resources = resources.map(({ name, startTime, responseEnd }) => ({ name, startTime, responseEnd }));
  fetch("/report", { method: "POST", body: JSON.stringify(report) });
});
