const { claim } = require("./claim");
const { fault, damages } = require("./settings");
const { open } = require("./stores");

claim("migration", async () => {
  if (fault !== "migration") return;
  await open(damages).damage();
  throw new Error("this migration fails after it has changed every row");
});
