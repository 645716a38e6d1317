import { z } from "zod";
import { certificateCharactersMax } from "../../state/account-schema.ts";
import { route } from "../admin/route.ts";
import { certificate } from "../resources/cluster-resources.ts";
import {
  certificateView,
  makeCertificate,
  useCertificate,
  wrongCertificate,
} from "./certificates.ts";

const pem = z.string().max(certificateCharactersMax);
const hostName = z.string().refine((name) => {
  if (/^[\d.]+$/.test(name)) return z.ipv4().safeParse(name).success;
  return /^[\w-]{1,63}(?:\.[\w-]{1,63})*$/.test(name) || z.ipv6().safeParse(name).success;
}, "is not a host name or an address");

export const certificateRoutes = [
  route({
    method: "GET",
    path: "/v1/certificate",
    summary: "Show the certificate that every brick shows to browsers",
    role: "viewer",
    commands: ["certificate show"],
    input: z.object({}),
    reply: certificate,
    act: async ({ accounts }) => {
      const shown = certificateView(accounts.certificate());
      if (shown !== null) return { ok: true, value: shown };
      const message = "there is no certificate: `endisk certificate make` makes one";
      return { ok: false, fault: { code: "not_found", message } };
    },
  }),
  route({
    method: "POST",
    path: "/v1/certificate/make",
    summary: "Make a certificate that vouches for itself; browsers warn of it",
    role: "admin",
    commands: ["certificate make"],
    input: z.object({
      names: z
        .array(hostName)
        .max(100)
        .default([])
        .meta({ description: "names of the bricks, besides the addresses that they have" }),
    }),
    reply: certificate,
    act: (context, { names }) =>
      makeCertificate(context, [...new Set([...context.watch.hosts(), ...names])]),
  }),
  route({
    method: "POST",
    path: "/v1/certificate",
    summary: "Use a certificate of your own, for all bricks",
    role: "admin",
    commands: ["certificate set"],
    input: z.object({
      chain: pem.meta({ description: "PEM text: the certificate, then those that vouch for it" }),
      key: pem.meta({ description: "PEM text of its private key, without a password" }),
    }),
    reply: certificate,
    act: async (context, given) => {
      const wrong = wrongCertificate(given.chain, given.key, context.wallMs());
      if (wrong === null) return useCertificate(context, given);
      return { ok: false, fault: { code: "invalid", message: wrong } };
    },
  }),
];
