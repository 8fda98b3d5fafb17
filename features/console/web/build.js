// Makes dist/ of src/. With --check it writes nothing, and fails if dist/ is not what it would write.

import { createHash } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { buildSync } from "esbuild";

const preactLicense = readFileSync("node_modules/preact/LICENSE", "utf8");

function bundle(entry) {
  const banner = { js: `/*! Contains Preact.\n${preactLicense}*/` };
  const options = { bundle: true, minify: true, lineLimit: 400, target: "es2022", write: false };
  return buildSync({ entryPoints: [entry], banner, ...options }).outputFiles[0].text;
}

/** What allows this text, and no other, in a Content-Security-Policy. */
function hash(text) {
  return `'sha256-${createHash("sha256").update(text).digest("base64")}'`;
}

const script = bundle("src/main.tsx");
const style = bundle("src/style.css");
const files = {
  // Script and style are in the page, so the browser waits for one answer before it asks for data.
  "index.html": readFileSync("src/index.html", "utf8")
    .replace("<style></style>", () => `<style>${style}</style>`)
    .replace("<script></script>", () => `<script>${script}</script>`),
  "script.hash": hash(script),
  "style.hash": hash(style),
  // For the page of the API.
  "app.css": style,
  "icon.svg": readFileSync("src/icon.svg", "utf8"),
};

for (const [name, text] of Object.entries(files)) {
  const path = `dist/${name}`;
  if (!process.argv.includes("--check")) {
    writeFileSync(path, text);
  } else if (readFileSync(path, "utf8") !== text) {
    console.error(`${path} is not made of today's sources. Run: npm run build`);
    process.exitCode = 1;
  }
}
