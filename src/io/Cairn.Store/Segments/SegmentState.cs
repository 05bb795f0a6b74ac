namespace Cairn.Store.Segments;

internal enum SegmentState
{
    /// <summary>The slot may be used.</summary>
    Free,

    /// <summary>The segment is being appended to.</summary>
    Open,

    /// <summary>
    /// The slot is in use as a WAL file. The segment is sealed once replay no longer needs that file.
    /// </summary>
    Wal,

    /// <summary>The segment is full. The cleaner may empty it.</summary>
    Sealed,

    /// <summary>
    /// The segment is no longer referenced, except possibly by the last checkpoint. A crash would revert to that
    /// checkpoint, since the WAL does not record the cleaner's moves, so the slot becomes free only after the next one.
    /// </summary>
    Dead,
}
