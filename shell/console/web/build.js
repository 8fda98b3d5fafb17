// Makes dist/ of src/. With --check it writes nothing, and fails if dist/ is not what it would write.

import { readFileSync, writeFileSync } from "node:fs";
import { buildSync } from "esbuild";

const preactLicense = readFileSync("node_modules/preact/LICENSE", "utf8");
const { outputFiles } = buildSync({
  entryPoints: [{ in: "src/main.tsx", out: "app" }, { in: "src/style.css", out: "app" }, "src/index.html", "src/icon.svg"],
  loader: { ".html": "copy", ".svg": "copy" },
  banner: { js: `/*! Contains Preact.\n${preactLicense}*/` },
  outdir: "dist",
  bundle: true,
  minify: true,
  lineLimit: 400,
  target: "es2022",
  write: false,
});

for (const { path, contents } of outputFiles) {
  if (!process.argv.includes("--check")) {
    writeFileSync(path, contents);
  } else if (!readFileSync(path).equals(contents)) {
    console.error(`${path} is not made of today's sources. Run: npm run build`);
    process.exitCode = 1;
  }
}
