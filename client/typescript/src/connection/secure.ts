/** Whose certificate a node must show, for addresses that begin by annals:// */

import { X509Certificate } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { isIP } from "node:net";
import { delimiter, join } from "node:path";
import tls, { type ConnectionOptions, type SecureContext, type SecureContextOptions, type TLSSocket } from "node:tls";

const FINGERPRINT = "sha256:";
const CLUSTER = "annal.cluster"; // the name in the certificate of each cluster
const CERTIFICATE = /-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g;

function hashOf(certificate: X509Certificate): string {
  return certificate.fingerprint256.replaceAll(":", "").toLowerCase();
}

function fingerprints(ca: string): string[] {
  return ca.split(",").map((one) => {
    const digits = one.slice(FINGERPRINT.length).replaceAll(":", "").toLowerCase();
    if (one.startsWith(FINGERPRINT) && /^[0-9a-f]{64}$/.test(digits)) return digits;
    throw new TypeError(
      `invalid option ca=${ca}: expected sha256: and 64 hexadecimal digits, as printed by annald --print-connection`,
    );
  });
}

function certificatesIn(path: string): string[] {
  let text: string;
  try {
    text = readFileSync(path, "latin1");
  } catch (error) {
    throw new TypeError(
      `cannot read ${path}: ${(error as Error).message}; the 'ca' option must name a file or start with ${FINGERPRINT}`,
    );
  }
  const found = text.match(CERTIFICATE);
  if (!found) throw new TypeError(`invalid option ca=${path}: the file contains no certificate`);
  return found;
}

// Where Debian, Red Hat, SUSE, and Alpine or macOS keep the system's certificate authorities.
const SYSTEM_BUNDLES = [
  "/etc/ssl/certs/ca-certificates.crt",
  "/etc/pki/tls/certs/ca-bundle.crt",
  "/etc/ssl/ca-bundle.pem",
  "/etc/ssl/cert.pem",
];

function orNone(list: () => string[]): string[] {
  try {
    return list();
  } catch {
    return [];
  }
}

/** Returns the authorities that Node.js trusts, and those of the system, which Node.js ignores by default. */
function machineCertificates(): string[] {
  const { SSL_CERT_FILE, SSL_CERT_DIR = "", NODE_EXTRA_CA_CERTS } = process.env;
  const hashed = SSL_CERT_DIR.split(delimiter).flatMap((directory) =>
    orNone(() => readdirSync(directory))
      .filter((name) => /^[0-9a-f]{8}\.\d+$/.test(name))
      .map((name) => join(directory, name)),
  );
  const files = [...(SSL_CERT_FILE ? [SSL_CERT_FILE] : SYSTEM_BUNDLES), ...hashed, NODE_EXTRA_CA_CERTS ?? ""];
  const builtIn = [...tls.getCACertificates("default"), ...tls.getCACertificates("system")];
  const all = [...builtIn, ...files.flatMap((path) => orNone(() => certificatesIn(path)))];
  return [...new Map(all.map((text) => [text.replace(/\s/g, ""), text])).values()]; // the sources wrap lines differently
}

const OTHER_CLUSTER = "ANNAL_OTHER_CLUSTER";
const UNSIGNED = [
  "DEPTH_ZERO_SELF_SIGNED_CERT",
  "SELF_SIGNED_CERT_IN_CHAIN",
  "UNABLE_TO_GET_ISSUER_CERT_LOCALLY",
  "UNABLE_TO_VERIFY_LEAF_SIGNATURE",
];
const UNTRUSTED = [
  ...UNSIGNED,
  OTHER_CLUSTER,
  "CERT_HAS_EXPIRED",
  "CERT_NOT_YET_VALID",
  "ERR_TLS_CERT_ALTNAME_INVALID",
];

/** Whether a connection was not made since the node's certificate is refused. */
export function isUntrusted(error: NodeJS.ErrnoException): boolean {
  return UNTRUSTED.includes(error.code ?? "");
}

/** Why a connection was not made, as a sentence. */
export function whyNot(error: NodeJS.ErrnoException): string {
  if (UNSIGNED.includes(error.code ?? "")) {
    return `the node's certificate is not signed by a trusted authority (${error.message}); if you trust the issuer, name it by ca=FILE, or use the URL from annald --print-connection`;
  }
  switch (error.code) {
    case "CERT_HAS_EXPIRED":
    case "CERT_NOT_YET_VALID":
      return `the node's certificate is not valid now (${error.message}); renew it, or correct this machine's clock`;
    case "ERR_TLS_CERT_ALTNAME_INVALID":
      return `the node's certificate is for another name: ${error.message}`;
    case "ERR_SSL_WRONG_VERSION_NUMBER":
      return "the remote side does not use TLS; start the URL with annal://";
    case "ERR_SSL_TLSV13_ALERT_CERTIFICATE_REQUIRED":
      return "this is the peer port, which is only for cluster nodes: use the client-listen port";
    default:
      return error.message || error.code || "the connection was lost";
  }
}

export interface TrustRules {
  /** The SHA-256 fingerprints of which the node's certificate must have one, unless the list is empty. */
  pins: readonly string[];
  options: ConnectionOptions;
}

/**
 * `ca` is sha256:HEX[,sha256:HEX], the certificates of a cluster; or a file of certificates (PEM): the cluster's, or of who
 * signs those of its nodes, in which the name of the host must be then. Without it: who this machine trusts.
 */
export class Trust {
  private readonly known: string[];
  private readonly signers: string[] | undefined;
  private context: SecureContext | undefined; // created once, because parsing a bundle is slow

  constructor(ca: string) {
    if (ca === "" || ca.startsWith(FINGERPRINT)) {
      this.known = ca === "" ? [] : fingerprints(ca);
      return;
    }
    const certificates = certificatesIn(ca);
    this.known = certificates
      .map((text) => new X509Certificate(text))
      .filter((one) => !one.ca && one.checkHost(CLUSTER) !== undefined)
      .map(hashOf);
    this.signers = certificates;
  }

  /** Returns the rules for a connection to `host`, as plain data that another thread can apply. */
  rulesFor(host: string): TrustRules {
    const { known: pins } = this;
    // A pinned certificate is compared after the handshake instead.
    if (pins.length > 0) return { pins, options: { servername: CLUSTER, rejectUnauthorized: false } };
    return { pins, options: isIP(host) ? {} : { servername: host } };
  }

  contextOptions(): SecureContextOptions {
    return { minVersion: "TLSv1.3", ca: this.known.length > 0 ? [] : (this.signers ?? machineCertificates()) };
  }

  /** Connects like connectVerified(), with the rules for the host. */
  connect(to: ConnectionOptions & { host: string }, known: () => void): TLSSocket {
    this.context ??= tls.createSecureContext(this.contextOptions());
    return connectVerified({ ...to, secureContext: this.context }, this.rulesFor(to.host), known);
  }
}

/** Calls known() once the node is verified; nothing may be sent before. Otherwise the socket ends with an error. */
export function connectVerified(to: ConnectionOptions, { pins, options }: TrustRules, known: () => void): TLSSocket {
  const socket = tls.connect({ ...to, ...options }, () => {
    const certificate = socket.getPeerX509Certificate();
    const shown = certificate ? hashOf(certificate) : "none";
    if (pins.length === 0 || pins.includes(shown)) {
      known();
      return;
    }
    const message = `the node presented the certificate ${FINGERPRINT}${shown}, which is not that of this cluster; compare it with the output of annald --print-connection on that node`;
    socket.destroy(Object.assign(new Error(message), { code: OTHER_CLUSTER }));
  });
  socket.setNoDelay(true);
  return socket;
}
