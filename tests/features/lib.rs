//! Empty: only the dependencies of this package count. Its manifest says why.
