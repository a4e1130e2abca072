// What .ci/expectations puts in place of #expect and #require. It is added to one file of a module.

private func _place(_ id: StaticString, _ path: StaticString, _ line: Int) -> SourceLocation {
    SourceLocation(fileID: id.description, filePath: path.description, line: line, column: 1)
}

func _expect(
    _ condition: Bool,
    _ comment: @autoclosure () -> Comment? = nil,
    sourceLocation: SourceLocation? = nil,
    id: StaticString = #fileID,
    path: StaticString = #filePath,
    line: Int = #line
) {
    let place = sourceLocation ?? _place(id, path, line)
    #expect(condition, comment(), sourceLocation: place)
}

func _equals<Value: Equatable>(
    _ left: Value,
    _ right: Value,
    _ comment: @autoclosure () -> Comment? = nil,
    sourceLocation: SourceLocation? = nil,
    id: StaticString = #fileID,
    path: StaticString = #filePath,
    line: Int = #line
) {
    let place = sourceLocation ?? _place(id, path, line)
    #expect(left == right, comment(), sourceLocation: place)
}

@_disfavoredOverload
func _equals(
    _ left: some BinaryInteger,
    _ right: some BinaryInteger,
    _ comment: @autoclosure () -> Comment? = nil,
    sourceLocation: SourceLocation? = nil,
    id: StaticString = #fileID,
    path: StaticString = #filePath,
    line: Int = #line
) {
    let place = sourceLocation ?? _place(id, path, line)
    #expect(left == right, comment(), sourceLocation: place)
}

@_disfavoredOverload
func _equals(
    _ left: some StringProtocol,
    _ right: some StringProtocol,
    _ comment: @autoclosure () -> Comment? = nil,
    sourceLocation: SourceLocation? = nil,
    id: StaticString = #fileID,
    path: StaticString = #filePath,
    line: Int = #line
) {
    let place = sourceLocation ?? _place(id, path, line)
    #expect(left == right, comment(), sourceLocation: place)
}

func _require(
    _ condition: Bool,
    _ comment: @autoclosure () -> Comment? = nil,
    sourceLocation: SourceLocation? = nil,
    id: StaticString = #fileID,
    path: StaticString = #filePath,
    line: Int = #line
) throws {
    let place = sourceLocation ?? _place(id, path, line)
    try #require(condition, comment(), sourceLocation: place)
}

func _require<Value>(
    _ value: Value?,
    _ comment: @autoclosure () -> Comment? = nil,
    sourceLocation: SourceLocation? = nil,
    id: StaticString = #fileID,
    path: StaticString = #filePath,
    line: Int = #line
) throws -> Value {
    let place = sourceLocation ?? _place(id, path, line)
    return try #require(value, comment(), sourceLocation: place)
}
