// Embeddings for the LangChain programs, which need no model: each dimension counts one word.

const WORDS = ['cat', 'dog', 'fish', 'bird'];

function embed(text) {
  return WORDS.map((word) => text.split(word).length - 0.9);
}

export const DIMENSIONS = WORDS.length;

export const embeddings = {
  embedQuery: async (text) => embed(text),
  embedDocuments: async (texts) => texts.map(embed),
};
