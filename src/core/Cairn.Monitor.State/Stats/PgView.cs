using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Stats;

/// <summary>One PG as the leader sees it: its primary's last report, checked against the map.</summary>
/// <param name="Stat">The last report, or null if none has arrived since this monitor became the leader.</param>
/// <param name="State">
/// The state to show: the reported one, unless the map or the report's age shows that it is out of date.
/// </param>
public sealed record PgView(PgId Pg, PgStat? Stat, string State, PgStates States, PgMapping Mapping)
{
    /// <summary>The members of the acting set that have every object. In a clean PG, all of them do.</summary>
    public IEnumerable<OsdId> CompleteReplicas =>
        Stat is not { CompleteReplicas.Count: > 0 } stat
            ? States.HasFlag(PgStates.Clean)
                ? Mapping.Acting
                : []
            : Mapping.Acting.Where(o => stat.CompleteReplicas.Contains(o.Value)).Distinct(); // An OSD can have two shards.

    /// <summary>Returns the report with the state to show, or a placeholder if the PG has not been reported.</summary>
    public PgStat ToStat()
    {
        PgStat stat = Stat?.Clone()
            ?? new PgStat
            {
                Pool = Pg.Pool,
                Seed = Pg.Seed,
                Up = { Mapping.Up.Select(o => o.Value) },
                Acting = { Mapping.Acting.Select(o => o.Value) },
                UpPrimary = Mapping.UpPrimary.Value,
                ActingPrimary = Mapping.ActingPrimary.Value,
            };
        stat.State = State;
        return stat;
    }
}
