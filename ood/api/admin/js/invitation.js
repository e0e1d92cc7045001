// Accepting an invitation: password, second factor, recovery codes.

import { newPassword, recoveryCodes } from "./account.js";
import { postForm, storeKey } from "./api.js";
import { h, svg } from "./dom.js";
import { beginAction } from "./failures.js";
import { button, errorText, field, showFaults } from "./ui.js";

function qrCode(rows) {
  const squares = rows.flatMap((row, y) => [...row].map((dark, x) => (dark === "1" ? `M${x} ${y}h1v1h-1z` : "")));
  return svg("svg", { viewBox: `0 0 ${rows.length} ${rows.length}`, width: "100%", height: 240, role: "img", "aria-label": "QR code", "shape-rendering": "crispEdges" },
    svg("rect", { width: rows.length, height: rows.length, fill: "#fff" }), svg("path", { d: squares.join(""), fill: "#000" }));
}

function showCard(main, title, ...content) {
  const heading = h("h1", { tabindex: "-1" }, title);
  const form = h("form.card.login", { method: "post" }, heading, content);
  main.replaceChildren(form);
  document.title = `${title} – ood`;
  heading.focus();
  return form;
}

function showRecoveryCodes(main, user, codes) {
  history.replaceState(null, "", location.pathname);
  showCard(main, "Save your recovery codes", recoveryCodes(user, codes), button("I have saved them", () => location.reload(), { class: "btn primary" }));
}

function showSetup(main, invitation, { user, key, qr }) {
  const name = field("user", "Name", h("input", { type: "text", autocomplete: "username", readonly: true, value: user }));
  const password = newPassword();
  const code = field("otp", "Code from the app", h("input", { type: "text", inputmode: "numeric", autocomplete: "one-time-code", required: true }));
  const submit = h("button.btn.primary", "Finish");
  showCard(main, "Set up your login", name.node, password.fields.map(({ node }) => node),
    h("p", "Scan this with an authenticator app, or enter the key below it."), qrCode(qr), h("code", key), code.node, submit,
  ).addEventListener("submit", async (event) => {
    event.preventDefault();
    submit.disabled = true;
    const { failed } = beginAction("Accepting the invitation");
    try {
      const accepted = await postForm("login/accept", { invitation, key, password: password.get(), otp: code.control.value });
      storeKey(accepted.key);
      showRecoveryCodes(main, user, accepted.recoveryCodes);
    } catch (problem) {
      if (!problem.faults?.length || showFaults([...password.fields, code], problem.faults).length) failed(problem);
    }
    submit.disabled = false;
  });
}

export async function invitationView(main, invitation) {
  try {
    showSetup(main, invitation, await postForm("login/invitation", { invitation }));
  } catch (problem) {
    showCard(main, "Can't open the invitation", h("p.lines", errorText(problem)), h("a", { href: "/ui/" }, "Log in"));
  }
}
