import { z } from "zod";
import { certificateCharactersMax } from "../../state/accounts/account-schema.ts";
import { Refusal } from "../admin/refusal.ts";
import { route } from "../admin/route.ts";
import { hostName } from "../certificate.ts";
import { certificate } from "../resources/cluster-resources.ts";
import {
  currentCertificate,
  makeCertificate,
  useCertificate,
  wrongCertificate,
} from "./certificates.ts";

const pem = z.string().max(certificateCharactersMax);

export const certificateRoutes = {
  "GET /v1/certificate": route({
    summary: "Show the certificate that every brick shows to browsers",
    role: "viewer",
    commands: ["certificate show"],
    input: z.object({}),
    reply: certificate,
    act: async (admin) => {
      const shown = currentCertificate(admin);
      if (shown !== null) return shown;
      throw new Refusal(
        "not_found",
        "there is no certificate: `endisk certificate make` makes one",
      );
    },
  }),
  "POST /v1/certificate/make": route({
    summary: "Make a self-signed certificate; browsers warn about it",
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
    act: (admin, { names }) => makeCertificate(admin, names),
  }),
  "POST /v1/certificate": route({
    summary: "Use a certificate of your own, for all bricks",
    role: "admin",
    commands: ["certificate set"],
    input: z.object({
      chain: pem.meta({
        description: "PEM text: the certificate, then its intermediate certificates",
      }),
      key: pem.meta({ description: "PEM text of its private key, without a password" }),
    }),
    reply: certificate,
    act: (admin, given) => {
      const wrong = wrongCertificate(given.chain, given.key, admin.wallMs());
      if (wrong !== null) throw new Refusal("invalid", wrong);
      return useCertificate(admin, given);
    },
  }),
};
