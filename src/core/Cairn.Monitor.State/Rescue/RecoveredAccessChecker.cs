using Cairn.Maps;
using Cairn.Maps.Auth;

namespace Cairn.Monitor.State.Rescue;

/// <summary>
/// Decides whether a monitor recovery can believe the map of an OSD. The thief of an OSD's key can offer any map, but
/// cannot change those of the other OSDs. The map is therefore believed only if all sources agree on who is trusted, so
/// one honest source is enough, however many keys the thief has.
/// </summary>
public static class RecoveredAccessChecker
{
    /// <summary>The name under which the saved state appears as a source.</summary>
    public const string SavedState = "the saved state";

    /// <summary>Returns the source that has revoked the key with which the map was offered, or null.</summary>
    /// <param name="isKeyRevoked">Whether a map revokes that key.</param>
    public static string? FindRevoker(
        OsdMap? saved,
        IReadOnlyList<MapWitness> witnesses,
        Func<OsdMap, bool> isKeyRevoked
    )
    {
        if (saved is not null && isKeyRevoked(saved))
        {
            return SavedState;
        }

        MapWitness? revoker = witnesses.FirstOrDefault(witness => isKeyRevoked(witness.Map));
        return revoker is null ? null : string.Join(", ", revoker.Sources);
    }

    /// <summary>Describes how the offered map differs from the other sources in who is trusted.</summary>
    /// <param name="saved">The map of the saved state, or null if there is none.</param>
    /// <param name="witnesses">All OSDs that were reached, and all files with their maps.</param>
    /// <returns>The lines to show to the administrator, or none if the sources agree.</returns>
    public static List<string> DescribeDifferences(
        RecoveredMaps offered,
        OsdMap? saved,
        IReadOnlyList<MapWitness> witnesses
    )
    {
        // The saved state is often outdated, so it counts only if there may be no honest OSD among the witnesses.
        if (saved is not null && !HaveMostOsdsResponded(saved, witnesses))
        {
            witnesses = [.. witnesses, new MapWitness([SavedState], saved)];
        }

        AccessSummary offeredAccess = new(offered.Newest);
        List<string> lines = [];
        foreach (MapWitness witness in witnesses)
        {
            AccessSummary access = new(witness.Map);
            if (access.Digest == offeredAccess.Digest)
            {
                continue;
            }

            lines.Add($"compared with {string.Join(", ", witness.Sources)}, the map of {offered.Source}");
            lines.AddRange(access.Lines.Except(offeredAccess.Lines).Select(static line => $"  lacks {line}"));
            lines.AddRange(offeredAccess.Lines.Except(access.Lines).Select(static line => $"  adds {line}"));
        }

        return lines;
    }

    private static bool HaveMostOsdsResponded(OsdMap saved, IReadOnlyList<MapWitness> witnesses)
    {
        HashSet<string> responded = [.. witnesses.SelectMany(static witness => witness.Sources)];
        IEnumerable<int> ids = Enumerable.Range(0, saved.Osds.Length);
        string[] osds = [.. ids.Where(id => saved.Osds[id] is { Destroyed: false }).Select(static id => $"osd.{id}")];
        return 2 * osds.Count(responded.Contains) > osds.Length;
    }
}
