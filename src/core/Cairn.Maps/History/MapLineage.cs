namespace Cairn.Maps.History;

/// <summary>
/// Checks whether a map descends from the current one. Monitors whose disks were restored from an older backup reuse
/// the same epochs with different contents. A daemon that followed them would delete the pools that they do not know,
/// or expose the objects of one pool in another. A higher epoch alone is therefore not enough.
/// </summary>
public static class MapLineage
{
    /// <param name="current">The newest map that this process has.</param>
    /// <param name="offered">A map of the same or a later epoch.</param>
    /// <param name="ancestor">
    /// A map from the sender's history, at the epoch of <paramref name="current"/> or at the preceding milestone. Null
    /// if none was sent.
    /// </param>
    /// <exception cref="DivergentMapException">
    /// The offered map does not descend from <paramref name="current"/>.
    /// </exception>
    public static void RequireDescendant(OsdMap current, OsdMap offered, MapVersion? ancestor)
    {
        if (!IsDescendant(current, offered, ancestor))
        {
            throw new DivergentMapException(
                $"map {offered.Version} is not a successor of the local map {current.Version}"
            );
        }
    }

    /// <inheritdoc cref="RequireDescendant"/>
    /// <returns>
    /// False only if there is evidence of a divergent history. Rebuilt monitors have no history older than the map that
    /// they started from.
    /// </returns>
    public static bool IsDescendant(OsdMap current, OsdMap offered, MapVersion? ancestor)
    {
        if (offered.Epoch == current.Epoch)
        {
            return offered.Digest == current.Digest;
        }

        if (current.Parent != 0 && offered.Parent == 0)
        {
            return false; // Once monitors record the parent of a map, they always do.
        }

        if (offered.Parent != 0 && offered.Epoch == current.Epoch.Next)
        {
            return offered.Parent == current.Digest;
        }

        return ancestor is null || IsConsistentWith(ancestor.Value, current);
    }

    /// <summary>Whether a history that contains the known map can also contain the current map.</summary>
    private static bool IsConsistentWith(MapVersion known, OsdMap current)
    {
        if (known.Epoch == current.Epoch)
        {
            return known.Digest == current.Digest;
        }

        if (known.Epoch == current.MilestoneEpoch && current.Milestone != 0)
        {
            return known.Digest == current.Milestone;
        }

        // The current map has no digest for the known map's epoch, so there is nothing to compare.
        return true;
    }
}
