// Uploads a certificate with its private key.

import { openForm, showToast } from "../components/overlays.js";
import { ApiError, call } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { textField } from "./inputs.js";

const FILE_BYTES_MAX = 1 << 20;

export function openCertificateForm() {
  const state = { certificate: "", key: "" };
  /** @param {keyof typeof state} name @param {string} label @param {string} help */
  const pem = (name, label, help) => {
    const onchange = async (/** @type {{target: HTMLInputElement}} */ { target }) => {
      const file = target.files?.[0];
      const isTooLarge = file !== undefined && file.size > FILE_BYTES_MAX;
      target.setCustomValidity(isTooLarge ? "This file is larger than 1 MiB. Choose a PEM file." : "");
      if (target.reportValidity() && file) state[name] = await file.text();
    };
    const chooser = h("input", { type: "file", "aria-label": `${label} file`, onchange });
    return h(
      "div.field",
      textField(state, name, label, help, { rows: 4, placeholder: "Paste PEM, or choose a file" }),
      chooser,
    );
  };
  openForm({
    title: "Upload a certificate",
    action: "Upload",
    fields: () => [
      pem(
        "certificate",
        "Certificate chain",
        "It is served for all its names. With an ACME CA, Roo replaces it in its last week. Otherwise, upload the next one yourself.",
      ),
      pem("key", "Private key", "It is stored encrypted."),
    ],
    submit: async () => {
      if (!state.certificate.trim() || !state.key.trim()) {
        throw new ApiError(0, "bad-field", "enter both the certificate chain and the private key");
      }
      const { data } = await call("PUT", "/roo/v1/certs", { body: state });
      const { names, warnings = [] } = data;
      const message = `Uploaded the certificate for ${names.join(", ")}`;
      showToast(warnings.length ? "warning" : "ok", [message, ...warnings].join("; "));
    },
  });
}
