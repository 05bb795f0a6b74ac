using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Stats;

/// <summary>
/// Parses states such as <c>active+undersized+degraded</c>. The same few strings arrive very often, so each is parsed
/// only once.
/// </summary>
internal sealed class PgStateParser
{
    private const int MaxCached = 4096;

    private readonly Dictionary<string, PgStates> _known = new(StringComparer.Ordinal);
    private readonly Dictionary<string, string> _stale = new(StringComparer.Ordinal);

    /// <summary>Interns the text, so that many PGs can share one string.</summary>
    public string Intern(string text)
    {
        // Only the alternate lookup returns the key that is stored in the dictionary.
        var lookup = _known.GetAlternateLookup<ReadOnlySpan<char>>();
        return lookup.TryGetValue(text, out string? interned, out _) ? interned : text;
    }

    /// <summary>Returns the state to show for a PG whose primary is silent or down.</summary>
    public string AddStalePrefix(string text)
    {
        if (_stale.TryGetValue(text, out string? cached))
        {
            return cached;
        }

        string stale = $"stale+{text}";
        if (_stale.Count < MaxCached)
        {
            _stale[text] = stale;
        }

        return stale;
    }

    public PgStates Parse(string text)
    {
        if (_known.TryGetValue(text, out PgStates states))
        {
            return states;
        }

        states = PgStateNames.Parse(text);
        if (_known.Count < MaxCached)
        {
            _known[text] = states;
        }

        return states;
    }
}
