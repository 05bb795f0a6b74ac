using System.Collections.Immutable;

namespace Cairn.Maps;

/// <summary>
/// The rules for an <see cref="OsdHold"/> that OSDs and monitors share. An OSD derives from its map which peers it must
/// probe before it boots, and the monitors derive from theirs whether it has reached enough of them.
/// </summary>
public static class HoldPolicy
{
    /// <summary>Limits the size of a hold in the map, and the number of connections that a held OSD opens.</summary>
    public const int MaxWitnesses = 8;

    /// <summary>A held OSD probes its witnesses, their substitutes and the challengers.</summary>
    public const int MaxProbedPeers = 3 * MaxWitnesses;

    /// <summary>Whether an OSD has to reach other OSDs before it can boot.</summary>
    /// <param name="isSameProcess">Whether the process that wants to boot is the one that was marked down.</param>
    public static bool IsHeld(OsdMap map, OsdId osd, bool isSameProcess)
    {
        // With this flag, a dead witness would stay up forever.
        if (map.Flags.HasFlag(OsdMapFlags.NoDown))
        {
            return false;
        }

        OsdHold? hold = map.GetOsd(osd)?.Hold;
        return hold is not null && (hold.IsConfirmed || isSameProcess);
    }

    /// <summary>Returns the OSDs that an OSD probes before it asks to boot. There are none unless it is held.</summary>
    /// <param name="isSameProcess">Whether the process that wants to boot is the one that was marked down.</param>
    public static ImmutableArray<OsdId> GetPeersToProbe(OsdMap map, OsdId osd, bool isSameProcess)
    {
        if (!IsHeld(map, osd, isSameProcess))
        {
            return [];
        }

        ImmutableArray<OsdId> required = GetRequiredPeers(map, osd);
        ImmutableArray<OsdId> challengers = GetChallengers(map);
        if (!challengers.Contains(osd))
        {
            return required;
        }

        return [.. required, .. challengers.Remove(osd)];
    }

    /// <summary>Returns the up OSDs that a held OSD must reach in both directions before it can boot.</summary>
    public static ImmutableArray<OsdId> GetRequiredPeers(OsdMap map, OsdId osd)
    {
        ImmutableArray<OsdId> witnesses = map.GetOsd(osd)?.Hold?.Witnesses ?? [];
        if (witnesses.All(map.IsUp))
        {
            return witnesses;
        }

        // A witness that is down says nothing about the link, which may still separate this OSD from the others.
        IEnumerable<OsdId> substitutes = SelectWitnesses(map, FindOsds(map, static state => state.Up));
        return [.. witnesses.Where(map.IsUp).Union(substitutes)];
    }

    /// <summary>
    /// Returns one held OSD of each host if more hosts are held than are up, and otherwise none. The fault may then lie
    /// with the few hosts that are up, so these OSDs also probe each other.
    /// </summary>
    public static ImmutableArray<OsdId> GetChallengers(OsdMap map)
    {
        IEnumerable<OsdId> held = GetOnePerHost(map, static state => state.Hold is { IsConfirmed: true });
        ImmutableArray<OsdId> challengers = [.. held.Take(MaxWitnesses)];
        return challengers.Length > CountUpHosts(map) ? challengers : [];
    }

    /// <summary>Counts the hosts that have at least one up OSD.</summary>
    public static int CountUpHosts(OsdMap map) => GetOnePerHost(map, static state => state.Up).Count();

    /// <summary>Chooses the witnesses among the OSDs that an OSD cannot reach, from as many hosts as possible.</summary>
    public static ImmutableArray<OsdId> SelectWitnesses(OsdMap map, IEnumerable<OsdId> unreachable)
    {
        OsdId[] candidates = [.. unreachable.Order()];
        IEnumerable<OsdId> onePerHost = candidates.DistinctBy(map.GetHostId);
        return [.. onePerHost.Union(candidates).Take(MaxWitnesses).Order()];
    }

    private static IEnumerable<OsdId> GetOnePerHost(OsdMap map, Func<OsdState, bool> isEligible) =>
        FindOsds(map, isEligible).DistinctBy(map.GetHostId);

    private static IEnumerable<OsdId> FindOsds(OsdMap map, Func<OsdState, bool> isEligible)
    {
        return Enumerable
            .Range(0, map.Osds.Length)
            .Where(id => map.Osds[id] is OsdState state && isEligible(state))
            .Select(static id => new OsdId(id));
    }
}
