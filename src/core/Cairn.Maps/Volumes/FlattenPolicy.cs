namespace Cairn.Maps.Volumes;

/// <summary>
/// Decides when a cloned volume is flattened. A clone stays thin, unless a user has asked for the flatten, or the clone
/// is too deep. Its depth is the number of ancestors that its content reads from.
/// </summary>
/// <remarks>
/// Every ancestor keeps its space even if it has been deleted, and costs each client an object map. The two thresholds
/// keep repeated cycles of snapshot and clone far from <see cref="VolumeRecord.MaxAncestors"/>.
/// </remarks>
public static class FlattenPolicy
{
    /// <summary>The greatest depth at which a clone stays thin while it is in use.</summary>
    public const int MaxThinDepth = 8;

    /// <summary>The greatest depth at which a new clone is returned to its creator without being flattened.</summary>
    public const int MaxInitialDepth = 32;

    /// <summary>Whether the owner of a clone's lock flattens it in the background.</summary>
    public static bool IsDueInBackground(VolumeRecord record, int depth) =>
        record.Job?.Kind == VolumeJobKind.Flatten || depth > MaxThinDepth;

    /// <summary>
    /// Whether a new clone is flattened before it is used. A snapshot keeps its depth for good, so a chain still grows
    /// if each clone is snapshotted before a writer has flattened it.
    /// </summary>
    public static bool IsDueAtCreation(int depth) => depth > MaxInitialDepth;

    /// <summary>
    /// Counts the ancestors that the content reads from, which ends at the first flattened volume in the chain. The
    /// count exceeds the given ancestors by one if the last of them still reads from its parent.
    /// </summary>
    /// <param name="volume">The volume.</param>
    /// <param name="snapshot">The snapshot that is read, or 0 for the current content.</param>
    /// <param name="ancestors">The volume's parent, its parent, and so on.</param>
    public static int GetDepth(VolumeRecord volume, ulong snapshot, IEnumerable<VolumeRecord> ancestors)
    {
        int depth = 0;
        ulong childSnapshot = snapshot;
        foreach (VolumeRecord child in ancestors.Prepend(volume))
        {
            VolumeParent? link = child.Parent;
            if (link is null || SizeHistory.GetAtSnapshot(child, childSnapshot).ParentSize == 0)
            {
                break;
            }

            depth++;
            childSnapshot = link.Snapshot;
        }

        return depth;
    }
}
