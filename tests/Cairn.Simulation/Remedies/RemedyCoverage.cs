using Cairn.Simulation.Coverage;

namespace Cairn.Simulation.Remedies;

/// <summary>The cases that the histories with an administrator must reach.</summary>
public static class RemedyCoverage
{
    private static readonly (string Kind, string Name)[] Expected =
    [
        ("outcome", "nothing was lost"),
        ("outcome", "data was lost"),
        ("checked", "the promise of HEALTH_OK"),
        ("loss", "AllObjects"),
        ("loss", "RecentWrites"),
        ("loss", "DeletedObjects"),
        ("loss", "RevertedObjects"),
        ("loss", "an object without a good copy"),
        ("mistake", "a premature osd lost"),
        ("mistake", "an intact disk is replaced, with the risk ReducesRedundancy"),
        ("mistake", "an intact disk is replaced, with the risk LosesData"),
        ("check", "OSD_FULL"),
        ("check", "PG_BACKFILL_FULL"),
        ("check", "LOW_RECOVERY_SPACE"),
        ("remedy", "Start #"),
        ("remedy", "Mark # out"),
        ("remedy", "Replace #"),
        ("remedy", "Give up the data on #"),
        ("remedy", "Reconnect #"),
        ("remedy", "Repair PG #"),
        ("remedy", "Add a host"),
        ("remedy", "Add a disk to #"),
        ("remedy", "Move PG # from # to #"),
        ("remedy", "Widen sim"),
    ];

    /// <summary>The kinds of counts that describe these histories.</summary>
    public static IReadOnlyList<string> Kinds { get; } =
    ["check", "checked", "cluster", "futile", "incident", "loss", "mistake", "outcome", "refused", "remedy"];

    public static IEnumerable<string> FindUncovered(CoverageCounts counts)
    {
        IEnumerable<(string Kind, string Name)> reached = counts.Counts.Select(static c => (c.Kind, c.Name));
        return Expected.Except(reached).Select(static missing => $"{missing.Kind}: {missing.Name}");
    }
}
