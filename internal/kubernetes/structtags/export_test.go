package structtags

const Names = names
