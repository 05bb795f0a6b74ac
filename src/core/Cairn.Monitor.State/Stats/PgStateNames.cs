namespace Cairn.Monitor.State.Stats;

/// <summary>
/// Parses states such as <c>active+undersized+degraded</c>. The same few texts arrive very often, so each is parsed only once.
/// </summary>
internal sealed class PgStateNames
{
    private const int KnownMax = 4096;

    private readonly Dictionary<string, PgStates> _known = new(StringComparer.Ordinal);
    private readonly Dictionary<string, string> _stale = new(StringComparer.Ordinal);

    /// <summary>Interns the text, so that many PGs can share one string.</summary>
    public string Shared(string text) =>
        _known.GetAlternateLookup<ReadOnlySpan<char>>().TryGetValue(text, out string? shared, out _) ? shared : text;

    /// <summary>The state to show for a PG whose primary is silent or gone.</summary>
    public string Stale(string text) =>
        _stale.TryGetValue(text, out string? stale) ? stale : _stale.Count < KnownMax ? _stale[text] = $"stale+{text}" : $"stale+{text}";

    public PgStates Parse(string text)
    {
        if (_known.TryGetValue(text, out PgStates states))
        {
            return states;
        }

        foreach (string word in text.Split('+'))
        {
            states |= Word(word);
        }

        if (_known.Count < KnownMax)
        {
            _known[text] = states;
        }

        return states;
    }

    private static PgStates Word(string word) => word switch
    {
        "active" => PgStates.Active,
        "clean" => PgStates.Clean,
        "peering" => PgStates.Peering,
        "down" => PgStates.Down,
        "incomplete" => PgStates.Incomplete,
        "degraded" => PgStates.Degraded,
        "undersized" => PgStates.Undersized,
        "stale" => PgStates.Stale,
        "inconsistent" => PgStates.Inconsistent,
        "recovery_unfound" or "backfill_unfound" => PgStates.RecoveryUnfound,
        "backfill_toofull" => PgStates.BackfillTooFull,
        "recovery_toofull" => PgStates.RecoveryTooFull,
        "unknown" => PgStates.Unknown,
        _ => PgStates.None, // No check needs the other words: remapped, backfilling, scrubbing, ...
    };
}
