namespace Cairn.Maps.Stats;

/// <summary>The components of a PG's state, as flags.</summary>
[Flags]
public enum PgStates
{
    None = 0,
    Active = 1 << 0,
    Clean = 1 << 1,
    Peering = 1 << 2,
    Down = 1 << 3,
    Incomplete = 1 << 4,
    Degraded = 1 << 5,
    Undersized = 1 << 6,
    Stale = 1 << 7,
    Inconsistent = 1 << 8,
    RecoveryUnfound = 1 << 9,
    BackfillTooFull = 1 << 10,
    RecoveryTooFull = 1 << 11,
    Unknown = 1 << 12,
    Scrubbing = 1 << 13,

    /// <summary>A repair is in progress. The errors that it corrects count until it has completed.</summary>
    Repair = 1 << 14,
    Remapped = 1 << 15,
    Recovering = 1 << 16,
    RecoveryWait = 1 << 17,
    Backfilling = 1 << 18,
    BackfillWait = 1 << 19,
    Peered = 1 << 20,
}

/// <summary>
/// The only place that interprets the names which OSDs report, such as <c>active+undersized+degraded</c>.
/// </summary>
public static class PgStateNames
{
    public static PgStates Parse(string text)
    {
        PgStates states = PgStates.None;
        foreach (string name in Split(text))
        {
            states |= ParseStateName(name);
        }

        return states;
    }

    /// <summary>
    /// Returns the names in a state, for filters and metrics that pass them on. Decisions use <see cref="Parse"/>.
    /// </summary>
    public static string[] Split(string text) => text.Split('+');

    private static PgStates ParseStateName(string name) =>
        name switch
        {
            "active" => PgStates.Active,
            "clean" => PgStates.Clean,
            "peering" => PgStates.Peering,
            "down" => PgStates.Down,
            "incomplete" => PgStates.Incomplete,
            "degraded" => PgStates.Degraded,
            "undersized" => PgStates.Undersized,
            "scrubbing" => PgStates.Scrubbing,
            "repair" => PgStates.Repair,
            "stale" => PgStates.Stale,
            "inconsistent" => PgStates.Inconsistent,
            "recovery_unfound" or "backfill_unfound" => PgStates.RecoveryUnfound,
            "backfill_toofull" => PgStates.BackfillTooFull,
            "recovery_toofull" => PgStates.RecoveryTooFull,
            "unknown" => PgStates.Unknown,
            "remapped" => PgStates.Remapped,
            "recovering" => PgStates.Recovering,
            "recovery_wait" => PgStates.RecoveryWait,
            "backfilling" => PgStates.Backfilling,
            "backfill_wait" => PgStates.BackfillWait,
            "peered" => PgStates.Peered,
            _ => PgStates.None, // No decision depends on the other states.
        };
}

public sealed partial class PgStat
{
    public PgStates States => PgStateNames.Parse(State);
}
