namespace Cairn.Store.Index;

/// <summary>A sorted run of the checkpoint, as listed in the manifest.</summary>
internal readonly record struct IndexRun(ulong Id, long Bytes, long Entries);
