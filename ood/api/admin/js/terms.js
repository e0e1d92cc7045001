// The CA's terms: a dialog that accepts them, and one notice for all apps whose certificates wait for that.

import { request, rights } from "./api.js";
import { dialog } from "./dialog.js";
import { h, show, text } from "./dom.js";
import { tryAction } from "./failures.js";
import { count } from "./format.js";
import { apps } from "./live.js";
import { button, toast } from "./ui.js";

const LETS_ENCRYPT = /^https:\/\/[\w-]+\.api\.letsencrypt\.org\//;

/** The URL of each CA's terms, cached because ood has to ask the CA for it. */
const termsUrls = new Map();
function termsOf(directory) {
  if (!termsUrls.has(directory)) termsUrls.set(directory, request("GET", "/terms").then(({ url }) => url, () => ""));
  return termsUrls.get(directory);
}

const termsLink = () => h("a", { target: "_blank", rel: "noopener noreferrer", hidden: true }, "Read the terms");

/** Put the terms' address into a link, and the CA's name on a button. */
async function loadTerms(link, accept) {
  const { acmeDirectory } = await request("GET", "/settings").catch(() => ({}));
  if (!acmeDirectory) return;
  if (LETS_ENCRYPT.test(acmeDirectory)) text(accept, "Accept Let's Encrypt's terms");
  const url = await termsOf(acmeDirectory);
  if (/^https?:/.test(url)) link.href = url;
  show(link, link.href);
}

async function acceptTerms() {
  await request("PATCH", "/settings", { acmeAgreeTos: true });
  toast("Accepted: certificates are being obtained");
}

export function askForTerms() {
  const link = termsLink();
  const node = dialog({
    title: "Set up HTTPS?", ok: "Accept the terms", submit: acceptTerms,
    body: h("p", "ood gets free certificates for all apps, and renews them, once you accept the certificate authority's terms. ", link),
  });
  loadTerms(link, node.querySelector(".btn.primary"));
}

export function termsNotice() {
  const label = h("span.grow");
  const link = termsLink();
  const accept = button("Accept the terms", async () => {
    accept.disabled = true;
    await tryAction("Accepting the terms", acceptTerms);
    accept.disabled = false;
  }, { class: "btn primary changes" });
  const node = h("section.card.notice.terms", { "aria-label": "Terms", hidden: true }, label, h("div.actions", link, accept));
  let loaded = false;
  return {
    node,
    draw() {
      const waiting = [...apps.values()].filter((app) => app.certificate?.needsTerms).map((app) => app.name);
      show(node, waiting.length);
      if (!waiting.length) return;
      if (!loaded && rights.isAdmin) loadTerms(link, accept);
      loaded = true;
      text(label, `Browsers can't use HTTPS yet for ${waiting[0]}${waiting.length > 1 ? ` and ${count(waiting.length - 1, "other app")}` : ""}: no certificate can be issued until the certificate authority's terms are accepted.`);
    },
  };
}
