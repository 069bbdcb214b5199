/**
 * Returns the form in which texts are compared in a search. It is the same for upper and lower case, for full-width and
 * plain characters, and for composed and decomposed ones. Each run of whitespace becomes one space.
 */
export function searchText(text: string): string {
  if (/^[!-~]*$/.test(text)) return text.toLowerCase();
  // The way through upper case turns ß into ss. Lower case has a second sigma, and keeps the dot of İ as a mark.
  const lower = text.normalize('NFKC').toLowerCase().toUpperCase().toLowerCase();
  return lower.replaceAll('ς', 'σ').replaceAll('i\u0307', 'i').replace(/\s+/g, ' ');
}
