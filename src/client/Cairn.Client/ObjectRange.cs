namespace Cairn.Client;

/// <summary>A range of bytes in an object.</summary>
/// <param name="Offset">The first byte.</param>
/// <param name="End">The byte after the last.</param>
public readonly record struct ObjectRange(long Offset, long End);
