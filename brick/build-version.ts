/** The version in package.json; build-version.test.ts compares them. */
export const buildVersion = "0.1.0";
