// The headers of C++'s standard library that nearly every file of BoringSSL (in swift-nio-ssl) reads.
// Tools/check compiles them once for all these files.
#include <algorithm>
#include <atomic>
#include <iterator>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
