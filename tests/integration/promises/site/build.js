// Builds into directories that also get uploads.
const fs = require("fs");
const { fault, version } = require("./settings");

if (fault === "build") throw new Error("this version doesn't build");
for (const directory of ["dist", ".next/standalone"]) {
  fs.mkdirSync(directory, { recursive: true });
  fs.writeFileSync(`${directory}/bundle.js`, `// version ${version}\n`);
}
