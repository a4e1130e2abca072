// PCRE2 for text of 8-bit units (package libpcre2-dev). Only the module Patterns imports this.
#define PCRE2_CODE_UNIT_WIDTH 8
#include <pcre2.h>
#include <time.h>
