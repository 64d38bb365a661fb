// Converts between the package's forms (camel case, milliseconds, Buffers) and those of the control port.
// @ts-nocheck: this file is older than the type check.
"use strict";

const { randomUUID } = require("node:crypto");
const { types } = require("node:util");

/** The keys below these are names of topics and settings, the content of records, or fields of Kafka's protocol. */
const VERBATIM = new Set(["partitions", "key", "value", "client_config", "client_properties", "request", "response"]);
/** The arguments that hold the test's own data. */
const DATA = ["key", "value", "values", "headers", "where"];
/** JSON.stringify refuses a BigInt. So it gets a string with this prefix instead, which `toJson` turns into a number. */
const BIGINT_PREFIX = randomUUID();
const MARKED_BIGINT = new RegExp(`"${BIGINT_PREFIX}(-?\\d+)"`, "g");

/** Returns the arguments of a control or a rule, or the fields of a record, as klamm reads them. */
function toArguments(given) {
  if (!isObject(given)) return toData(given);
  for (const [name, value] of Object.entries(given)) {
    // JSON would turn these into null, which selects the default: `before: NaN` would delete all records.
    const isInvalid = Number.isNaN(types.isDate(value) ? value.getTime() : value);
    if (isInvalid && name !== "timeout" && !DATA.includes(name)) throw new TypeError(`${name} must not be ${value}`);
  }
  const args = snakeCase(given);
  for (const key of ["timeout", "by", "during"]) if (["number", "bigint"].includes(typeof args[key])) args[key] = withUnit(Number(args[key]));
  for (const key of DATA) if (args[key] !== undefined) args[key] = toData(args[key], key);
  if (typeof args.records === "object") args.records = mapped(args.records, toArguments);
  if (isObject(args.control)) args.control = toArguments(args.control);
  return args;
}

/** klamm suspects that a large bare number, which is in seconds, was meant as milliseconds. */
function withUnit(ms) {
  return Number.isFinite(ms) ? `${Math.round(ms)}ms` : ms;
}

/**
 * Lists the JSON strings of the Dates and bytes in the arguments of `produce` or `records`, if there are any. klamm needs
 * them to find a time in another spelling, and to convert a value with a schema.
 */
function typesOf(given) {
  const [times, bytes] = [new Set(), new Set()];
  const records = [given, ...(Array.isArray(given.records) ? given.records : [])].filter(isObject).map(snakeCase);
  if (!records.some((record) => record.where ?? record.key_schema ?? record.value_schema)) return undefined;
  JSON.stringify(records.map(({ key, value, values, where }) => [key, value, values, where]), function collect(key, value) {
    const original = this[key];
    if (types.isDate(original) && typeof value === "string") times.add(value);
    if (!types.isUint8Array(original)) return markBigInt(key, value);
    bytes.add(Buffer.from(original).toString("base64"));
    return null;
  });
  return times.size + bytes.size > 0 ? { times: [...times], bytes: [...bytes] } : undefined;
}

/** Returns the options of a cluster as `klamm embed` reads them. */
function toSpec(options) {
  const spec = snakeCase(options);
  for (const key of ["topics", "faults"]) if (Array.isArray(spec[key])) spec[key] = spec[key].map(toArguments);
  if (isObject(spec.seed)) spec.seed = { ...spec.seed, topics: mapped(spec.seed.topics, toArguments) };
  return spec;
}

function mapped(items, convert) {
  return Array.isArray(items) ? items.map(convert) : toData(items);
}

/** Replaces bytes with their JSON form, and refuses what JSON.stringify would silently turn into null or {}. */
function toData(data, name = "the data") {
  if (data === undefined) return data;
  function replace(key, value) {
    const original = this[key];
    if (types.isUint8Array(original)) return { base64: Buffer.from(original).toString("base64") };
    if (typeof value === "bigint") return markBigInt(key, value);
    if (value === null && types.isDate(original)) throw new TypeError(`${name} contains an invalid Date`);
    const kind = Object.prototype.toString.call(value).slice(8, -1);
    const isPlain = kind === "Number" ? Number.isFinite(value) : /^(Object|Array|String|Boolean|Null|Undefined)$/.test(kind);
    if (isPlain) return value;
    throw new TypeError(`${name} contains ${kind === "Number" ? value : `a ${kind}`}, which JSON cannot express: convert it first`);
  }
  return JSON.parse(JSON.stringify(data, replace));
}

/** Serializes like JSON.stringify, but writes a BigInt as a number with all its digits. */
function toJson(body) {
  return JSON.stringify(body, markBigInt).replace(MARKED_BIGINT, "$1");
}

/** Returns the value of a JSON text, or undefined if it is invalid. */
function parsed(text) {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

function markBigInt(_, value) {
  return typeof value === "bigint" ? `${BIGINT_PREFIX}${value}` : value;
}

/** Replaces lone surrogates, which klamm refuses. They arise when a string is cut inside an emoji. */
function wellFormed(text) {
  return String(Buffer.from(text));
}

/** Turns the parts of a listed record that are not decoded into Buffers. */
function toRecord(record, decode) {
  const isJson = decode === "json";
  const isShownBytes = (shown) => typeof shown === "string" || (isObject(shown) && `${Object.keys(shown)}` === "base64");
  const hasRawKey = !record.keySchema && (!isJson || isShownBytes(record.key));
  const hasRawValue = !record.valueSchema && (!isJson || (record.error && isShownBytes(record.value)));
  return {
    ...record,
    key: hasRawKey ? bytes(record.key) : record.key,
    value: hasRawValue ? bytes(record.value) : record.value,
    headers: record.headers.map(({ name, value }) => ({ name, value: bytes(value) })),
  };
}

function bytes(shown) {
  if (shown === null) return null;
  return typeof shown === "string" ? Buffer.from(shown) : Buffer.from(shown.base64, "base64");
}

function isObject(value) {
  return Object.prototype.toString.call(value) === "[object Object]";
}

function snakeCase(object) {
  const renamed = (key) => key.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
  return Object.fromEntries(Object.entries(object).map(([key, value]) => [renamed(key), value]));
}

function camelCaseText(text) {
  return text.replace(/_([a-z])/g, (_, letter) => letter.toUpperCase());
}

function camelCase(value) {
  if (Array.isArray(value)) return value.map(camelCase);
  if (typeof value !== "object" || value === null) return value;
  return Object.fromEntries(
    Object.entries(value).map(([key, inner]) => [camelCaseText(key), VERBATIM.has(key) ? inner : camelCase(inner)]),
  );
}

module.exports = { camelCase, camelCaseText, isObject, parsed, toArguments, toData, toJson, toRecord, toSpec, typesOf, wellFormed };
