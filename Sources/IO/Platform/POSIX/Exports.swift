// The C library under a portable name, for the files of FlotillaIO that use only POSIX. It is a module of its own so that
// importing FlotillaIO does not import the C library.
@_exported public import Glibc
