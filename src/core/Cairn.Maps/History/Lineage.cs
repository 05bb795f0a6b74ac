namespace Cairn.Maps.History;

/// <summary>
/// Whether a map descends from the one at hand. Monitors whose disks were restored from an older copy go on with the same
/// epochs and other contents; who obeyed them would remove the pools that they don't know, or show the objects of one pool in
/// another. So a newer number is not enough.
/// </summary>
public static class Lineage
{
    /// <param name="mine">The newest map that this process has.</param>
    /// <param name="offered">A map of a later epoch, or of the same.</param>
    /// <param name="past">
    /// A map from the sender's history, at <paramref name="mine"/>'s epoch or the milestone before. It is null if none was sent.
    /// </param>
    /// <exception cref="ForeignMapException">It does not descend from <paramref name="mine"/>.</exception>
    public static void Require(OsdMap mine, OsdMap offered, MapPoint? past)
    {
        if (!Descends(mine, offered, past))
        {
            throw new ForeignMapException($"map {offered.Point} does not descend from {mine.Point}, which we have");
        }
    }

    /// <inheritdoc cref="Require"/>
    /// <returns>False if there is evidence against it. Rebuilt monitors know nothing older than the map that they started from.</returns>
    public static bool Descends(OsdMap mine, OsdMap offered, MapPoint? past)
    {
        if (offered.Epoch == mine.Epoch)
        {
            return offered.Digest == mine.Digest;
        }

        if (mine.Parent != 0 && offered.Parent == 0)
        {
            return false; // Monitors that name a map's parent once do so ever after.
        }

        if (offered.Parent != 0 && offered.Epoch == mine.Epoch.Next)
        {
            return offered.Parent == mine.Digest;
        }

        return past is not { } known || Includes(known, mine);
    }

    /// <summary>Whether a history that contains the known map can also contain ours.</summary>
    private static bool Includes(MapPoint known, OsdMap mine) =>
        known.Epoch == mine.Epoch ? known.Digest == mine.Digest
        : known.Epoch != mine.MilestoneEpoch || mine.Milestone == 0 || known.Digest == mine.Milestone;
}
