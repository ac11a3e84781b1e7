// JSON with 64-bit integers. A JavaScript number would round an integer above 2^53, such as the
// flags of a lock, so such an integer is represented as a string of digits.

// exact converts the digits of an integer to a number, unless that would round it.
export const exact = (digits) => (Number.isSafeInteger(Number(digits)) ? Number(digits) : digits);

const stringOrNumber = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

const quoteLarge = (token) => (/^-?\d{16,}$/.test(token) ? JSON.stringify(exact(token)) : token);

// decode is like JSON.parse, but rounds no integer.
export const decode = (text) => JSON.parse(/[:,[]\s*-?\d{16}/.test(text) ? text.replace(stringOrNumber, quoteLarge) : text);

// encode is like JSON.stringify, but turns the indexes that decode has quoted back into numbers.
export const encode = (value) => JSON.stringify(value).replace(/([{,]"(?:Create|Modify)?Index":)"(\d+)"/g, '$1$2');
