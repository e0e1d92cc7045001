// The Certificates view, including certificates that are still missing.

import { request } from "./api.js";
import { upload } from "./deploying.js";
import { dialog } from "./dialog.js";
import { h, show, text } from "./dom.js";
import { showLoadError, tryAction } from "./failures.js";
import { dateTime, day } from "./format.js";
import { reloadOn } from "./live.js";
import { termsNotice } from "./terms.js";
import { button, customCell, empty, field, grid, heading, hostName, stateCell, textInput, toast } from "./ui.js";

const path = (name, ...rest) => ["/certificates", encodeURIComponent(name), ...rest].join("/");
const SOURCES = { acme: "automatic", file: "files", "self-signed": "self-signed" };

const LOCK_OUT = "Without a trusted certificate, browsers refuse that domain, and you are locked out except through an SSH tunnel.";

const replacementNote = (domain) => domain && h("p.doc", `A certificate for ${domain} also serves the web interface. ${LOCK_OUT}`);

function add(load, domain) {
  const pathField = (name, label, doc) => field(name, label, textInput(), doc);
  const fields = [pathField("cert", "Certificate", "Absolute path of the file on this server."), pathField("key", "Private key", "It must not be encrypted."),
    pathField("chain", "Chain", "If it is in a separate file.")];
  dialog({
    title: "Add a certificate", ok: "Add", fields, body: replacementNote(domain),
    submit: async () => {
      const given = fields.filter(({ control }) => control.value.trim());
      const added = await request("POST", "/certificates", Object.fromEntries(given.map(({ name, control }) => [name, control.value.trim()])));
      toast(`${added.name} added`);
      load();
    },
  });
}

/** Upload a certificate from the browser; ood stores the files. */
function uploadCertificate(load, domain) {
  const file = (name, label, doc) => field(name, label, h("input", { type: "file" }), doc);
  const fields = [file("cert", "Certificate", "A file such as fullchain.pem, cert.crt or site.pfx."),
    file("key", "Private key", "Such as privkey.pem. Not needed for .pfx and .p12 files."), file("chain", "Chain", "Only if it came as a separate file."),
    field("passwordFile", "Password", h("input", { type: "password", autocomplete: "off" }), "Only if the files are protected by one.")];
  dialog({
    title: "Upload a certificate", ok: "Upload", fields, body: replacementNote(domain),
    submit: async () => {
      const given = Object.fromEntries(fields.map(({ name, control }) => [name, control.type === "file" ? control.files[0] : control.value && new File([control.value], "password")]));
      if (/\.(pfx|p12)$/i.test(given.cert?.name)) given.key ??= given.cert;
      const body = {};
      for (const [name, blob] of Object.entries(given)) if (blob) body[name] = await upload(blob);
      const added = await request("POST", "/certificates", body);
      toast(`${added.name} added`);
      load();
    },
  });
}

const names = customCell(({ name }) => {
  const others = h("small");
  return [[h("span", hostName(name)), others], (cert) => text(others, cert.names.filter((other) => other !== name).join(", "))];
});

const rowActions = (load, domain) => customCell(({ name }) => {
  let servesPage = false;
  const renew = button("Renew", async () => {
    renew.disabled = true;
    text(renew, "Renewing …");
    await tryAction(`Renewing ${name}`, () => request("POST", path(name, "renew")).then(() => toast(`${name} renewed`)));
    text(renew, "Renew");
    renew.disabled = false;
    load();
  }, { "aria-label": `Renew ${name}` });
  const revoke = button("Revoke", () => dialog({
    title: `Revoke the certificate ${name}?`, ok: "Revoke", tone: "danger",
    body: h("p", "Do this if somebody else may have its key. ood first obtains a new certificate with a new key."),
    submit: async () => {
      await request("POST", path(name, "revoke"));
      toast(`Old certificate of ${name} revoked`);
      load();
    },
  }), { "aria-label": `Revoke ${name}` });
  const remove = button("Remove", () => dialog({
    title: `Remove the certificate ${name}?`, ok: "Remove", tone: "danger",
    body: [servesPage && h("p.warn", h("strong", `This certificate serves the web interface itself, at ${domain}. `), LOCK_OUT),
      h("p", "ood stops serving it. Your own files are kept.")],
    submit: async () => {
      await request("DELETE", path(name));
      toast(`${name} removed`);
      load();
    },
  }), { class: "btn danger", "aria-label": `Remove ${name}` });
  return [[renew, revoke, remove], (cert) => {
    servesPage = Boolean(cert.notAfter) && cert.apps.includes(domain);
    show(renew, cert.source === "acme");
    show(revoke, cert.source === "acme" && cert.notAfter);
  }];
});

export async function certificatesView(root) {
  const { webUrl } = await request("GET", "/account");
  const domain = webUrl && new URL(webUrl).hostname;
  const table = grid("Certificates", "", [
    ["Name", "name", names],
    ["State", "", stateCell((cert) => (cert.state === "pending" && cert.trouble ? "waiting" : cert.state), (cert) => [cert.needsTerms ? "" : cert.trouble, cert.nextTry && `next try ${dateTime(cert.nextTry)}`].filter(Boolean).join("; "))],
    ["Expires", "n", (cert) => day(cert.notAfter)],
    ["Source", "optional whole", (cert) => [SOURCES[cert.source] ?? cert.source, cert.issuer].filter(Boolean).join(": ")],
    ["Apps", "optional whole", (cert) => cert.apps.map((app) => (app === domain ? "the web interface" : app)).join(", ") || "–"],
    ["", "acts", rowActions(() => load(), domain)],
  ], (cert) => cert.name);
  const none = empty("No certificates yet. They are issued automatically once an app has a public name; you can also add your own.");
  none.hidden = true;
  const terms = termsNotice();
  root.append(heading("Certificates", button("Add from this server", () => add(load, domain)), button("Upload certificate", () => uploadCertificate(load, domain), { class: "btn primary", picture: "plus" })), terms.node, table.node, none);
  async function load() {
    try {
      const { certificates } = await request("GET", "/certificates");
      table.update(certificates);
      show(none, !certificates.length);
    } catch (problem) {
      showLoadError(problem);
    }
  }
  const unsubscribe = reloadOn("certificate", null, load);
  await load();
  return { title: "Certificates", draw: terms.draw, close: unsubscribe };
}
