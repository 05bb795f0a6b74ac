using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Namespaces;

/// <summary>
/// Checks the preconditions for putting a namespace's state into the map. Above all, every OSD that serves must support it.
/// </summary>
internal static class NamespaceChecks
{
    // They are part of every full map, and each epoch iterates over them.
    private const int NamespacesMax = 50_000;

    // The same as osd_max_object_namespace_len.
    private const int NameCharsMax = 256;

    private const int OsdsNamedMax = 5;

    /// <returns>Null if there is no objection.</returns>
    public static ChangeResult? Objection(Draft draft, long pool, string name)
    {
        if (ObjectionToPrograms(draft, Rules.NamespaceWriters, "volumes", "let everybody write") is { } older)
        {
            return older;
        }

        bool isOneTooMany = draft.Map.Namespaces.Count >= NamespacesMax && draft.Map.FindNamespace(pool, name) is null;
        return ObjectionToName(draft, pool, name, charsMin: 1) ?? (isOneTooMany
            ? ChangeResult.Refused(ErrorCode.LimitExceeded, $"{NamespacesMax} namespaces are written by somebody, or in the trash, already")
            : null);
    }

    /// <returns>Null if the namespace may have a snapshot made.</returns>
    public static ChangeResult? ObjectionToSnapshots(Draft draft, NamespaceId id) =>
        ObjectionToPrograms(draft, Rules.Snapshots, "snapshots", "keep nothing") ?? ObjectionToName(draft, id.Pool, id.Name, charsMin: 0)
        ?? (draft.Map.Namespaces.GetValueOrDefault(id) is { Removal: not null }
            ? ChangeResult.Refused(ErrorCode.VolumeInTrash, $"{Describe(draft.Map, id)} is in the trash: restore it first")
            : null);

    /// <param name="since">The version of the rules that all daemons must know.</param>
    /// <param name="brought">The feature that this version added, for the message.</param>
    /// <param name="fault">What an OSD without that version would do wrong, for the message.</param>
    public static ChangeResult? ObjectionToPrograms(Draft draft, uint since, string brought, string fault)
    {
        if (draft.Rules < since)
        {
            return ChangeResult.Refused(
                ErrorCode.UpgradeRequired,
                $"a monitor runs an older program, which knows no {brought}: bring the upgrade to its end ('cairn versions')");
        }

        // This is asked for each OSD that is removed. One walk over the records is much quicker than looking each of them up.
        uint[] rules = new uint[draft.Map.Osds.Length];
        foreach ((OsdId osd, OsdRecord record) in draft.Osds.Where(o => o.Key.Value < rules.Length))
        {
            rules[osd.Value] = record.Rules;
        }

        OsdId[] old = [.. Enumerable.Range(0, rules.Length).Select(static i => new OsdId(i))
            .Where(o => !Knows(rules[o.Value], since) && draft.Map.IsUp(o))];
        if (old.Length == 0)
        {
            return null;
        }

        string more = old.Length > OsdsNamedMax ? $" and {old.Length - OsdsNamedMax} more" : "";
        string names = string.Join(", ", old.Take(OsdsNamedMax)) + more;
        return ChangeResult.Refused(
            ErrorCode.UpgradeRequired,
            $"{names} run(s) an older program, which would {fault}: bring the upgrade to its end ('cairn versions')");
    }

    /// <param name="charsMin">Pass 0 to allow the default namespace, which has an empty name and which every client may write.</param>
    private static ChangeResult? ObjectionToName(Draft draft, long pool, string name, int charsMin) =>
        !draft.Map.Pools.ContainsKey(pool) ? ChangeResult.NotFound(ErrorCode.PoolNotFound, $"there is no pool {pool}")
        : name.Length < charsMin || name.Length > NameCharsMax
            ? ChangeResult.Invalid($"a namespace's name has {charsMin} to {NameCharsMax} characters, not {name.Length}")
        : null;

    /// <summary>
    /// An OSD that minds no writers must not serve while there are some, nor one that keeps nothing for snapshots once there were any.
    /// </summary>
    public static string? ObjectionToBoot(Draft draft, OsdId osd, uint rules) =>
        !draft.Map.Namespaces.IsEmpty && !Knows(rules, Rules.NamespaceWriters)
            ? $"{osd} runs an older program, which does not mind who may write a volume: install the newer one"
        : draft.Map.NewestSnapshot > 0 && !Knows(rules, Rules.Snapshots)
            ? $"{osd} runs an older program, which knows no snapshots: install the newer one"
        : null;

    /// <summary>Refuses a command if the namespace has changed since the caller saw it, and says what its state is now.</summary>
    public static ChangeResult? ObjectionToSeen(Draft draft, NamespaceId id, uint seen)
    {
        if (TakeOver.IsAsSeen(draft.Map, id, new Epoch(seen)))
        {
            return null;
        }

        string what = draft.Map.Namespaces.GetValueOrDefault(id) switch
        {
            { Removal: not null } => "it is in the trash",
            null or { Writers.IsEmpty: true } => "nobody writes it now",
            var now => $"it is written by {string.Join(", ", now.Writers)}",
        };
        return ChangeResult.Exists(ErrorCode.ConcurrentChange, $"{Describe(draft.Map, id)} may have changed since epoch {seen}: {what}");
    }

    /// <summary>The namespace's name for messages, such as "vms/volume:3f2a".</summary>
    public static string Describe(OsdMap map, NamespaceId id) =>
        $"{(map.Pools.TryGetValue(id.Pool, out Pool? pool) ? pool.Name : $"pool {id.Pool}")}/{id.Name}";

    private static bool Knows(uint rules, uint since) => Math.Max(rules, ProgramRules.Unannounced) >= since;
}
