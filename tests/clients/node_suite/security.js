// How a suite in JavaScript connects and logs in, taken from the environment, in the words of each library.

'use strict';

const { readFileSync } = require('node:fs');

const {
  SECURITY_PROTOCOL: protocol,
  SECURITY_MECHANISM: mechanism,
  SECURITY_USER: username,
  SECURITY_PASSWORD: password,
  SECURITY_TOKEN: token,
  SECURITY_CA: ca,
  SECURITY_CERTIFICATE: certificate,
  SECURITY_KEY: key,
} = process.env;

function forKafkaJs() {
  const own = certificate && { cert: readFileSync(certificate), key: readFileSync(key) };
  const secret = token ? { oauthBearerProvider: async () => ({ value: token }) } : { username, password };
  return {
    ...(protocol?.endsWith('SSL') && { ssl: { ca: readFileSync(ca), ...own } }),
    ...(mechanism && { sasl: { mechanism: mechanism.toLowerCase(), ...secret } }),
  };
}

function forLibrdkafka() {
  if (token) throw new Error('this suite logs in with passwords only');
  const all = {
    'security.protocol': protocol,
    'sasl.mechanism': mechanism,
    'sasl.username': username,
    'sasl.password': password,
    'ssl.ca.location': ca,
    'ssl.certificate.location': certificate,
    'ssl.key.location': key,
  };
  return Object.fromEntries(Object.entries(all).filter(([, value]) => value));
}

module.exports = { forKafkaJs, forLibrdkafka, logsIn: Boolean(mechanism) };
