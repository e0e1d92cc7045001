const { fault, damages } = require("./settings");
const { open } = require("./stores");

if (fault === "migration") {
  open(damages).damage().then(() => {
    throw new Error("this migration fails after it has changed every row");
  });
}
