namespace Cairn.Store.Index;

/// <summary>
/// Determines whether a possibly obsolete record belongs to a deleted key. False may also mean unknown, which leaves the check to FASTER.
/// </summary>
internal delegate bool DeletedRecordPredicate(IndexKey key, ReadOnlySpan<byte> value);
