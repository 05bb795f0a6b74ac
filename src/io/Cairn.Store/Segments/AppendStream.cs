namespace Cairn.Store.Segments;

/// <summary>
/// The source of appends to a segment. Each stream has its own open segment, so that data with similar lifetimes is
/// stored together and entire segments become free.
/// </summary>
internal enum AppendStream
{
    /// <summary>Large writes, straight from clients.</summary>
    Bulk,

    /// <summary>Small writes that are destaged from memory and the WAL.</summary>
    Destage,

    /// <summary>Data that the cleaner moves out of other segments.</summary>
    Clean,
}
