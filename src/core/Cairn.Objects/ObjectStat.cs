namespace Cairn.Objects;

/// <summary>What is known of an object without reading its data.</summary>
/// <remarks>
/// An object has as many states as its snapshots need. The present one is its head. Each older one is named by the newest snapshot that
/// shows it. A state serves the snapshots above <see cref="Since"/>, up to its own.
/// </remarks>
/// <param name="Size">Bytes of data.</param>
/// <param name="ModifiedUnixMs">Milliseconds since 1970 UTC, by the primary's clock at the last write.</param>
public readonly record struct ObjectStat(ulong Size, Eversion Version, long ModifiedUnixMs)
{
    /// <summary>
    /// The newest snapshot that this state does not show any more, or that was made before there was the object; 0: none.
    /// </summary>
    public ulong Since { get; init; }

    /// <summary>The snapshot id of the next older state that is kept; 0 if there is none.</summary>
    public ulong Older { get; init; }

    /// <summary>Whether this is a whiteout: the object was removed, but older states of it are kept.</summary>
    public bool IsGone { get; init; }

    /// <summary>Whether snapshots affect the object, so that its current state alone does not describe it.</summary>
    public bool HasPast => Since != 0 || Older != 0 || IsGone;
}
