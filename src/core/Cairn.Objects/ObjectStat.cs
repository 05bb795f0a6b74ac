namespace Cairn.Objects;

/// <summary>The metadata of an object that is available without reading its data.</summary>
/// <remarks>
/// An object consists of its head and as many clones as its snapshots need. Each clone is identified by the newest
/// snapshot that it belongs to. A head or clone serves the snapshots after <see cref="Since"/>, up to and including its
/// own id.
/// </remarks>
/// <param name="Size">The size of the data in bytes.</param>
/// <param name="ModifiedUnixMs">
/// The time of the last write according to the primary's clock, in Unix milliseconds.
/// </param>
public readonly record struct ObjectStat(ulong Size, Eversion Version, long ModifiedUnixMs)
{
    /// <summary>
    /// The newest snapshot that predates this head or clone, because the object was modified or created after it; 0 if
    /// there is none.
    /// </summary>
    public ulong Since { get; init; }

    /// <summary>The snapshot id of the next older clone, or 0 if there is none.</summary>
    public ulong OlderClone { get; init; }

    /// <summary>Whether this is a whiteout: the object was removed, but it still has clones.</summary>
    public bool IsWhiteout { get; init; }

    /// <summary>
    /// Whether the object is affected by snapshots, so that its head's contents alone do not describe it.
    /// </summary>
    public bool HasSnapshotHistory => Since != 0 || OlderClone != 0 || IsWhiteout;
}
