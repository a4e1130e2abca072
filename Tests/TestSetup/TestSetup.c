#include <stdlib.h>

// A plain `swift test` would start all tests at once. Their time limits would then run out while
// they wait for a thread, and some change the environment or send signals to the process.
// Package.swift cannot ask for --no-parallel, so this does it before main begins.
__attribute__((constructor)) static void run_one_test_at_a_time(void) {
    setenv("SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH", "1", 0);
}

// Swift Testing takes a backtrace of each error that is thrown, and never prints it. Tests with
// damaged input throw millions. The backtrace of a crash does not use this function.
int backtrace(void **frames, int count) { return 0; }
