namespace Cairn.Bench;

/// <summary>
/// Describes the objects that a write benchmark has left, so that a later run can read or remove them.
/// </summary>
internal readonly record struct RunMetadata(long Objects, int Size, ulong Seed, int Namespaces);
