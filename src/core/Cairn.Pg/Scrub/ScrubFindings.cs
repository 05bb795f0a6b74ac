using System.Collections.Immutable;
using Cairn.Pg.Info;

namespace Cairn.Pg.Scrub;

/// <summary>
/// How many bad copies scrubs found that nobody repaired since. What only a deep scrub can see stands until the next deep one. Replicas
/// keep it too, since it must outlive the primary that found it.
/// </summary>
/// <param name="ScrubUnixMs">
/// The time of the scrub that counted <paramref name="Errors"/>. They are obsolete as soon as a newer scrub is known.
/// </param>
/// <param name="DeepScrubUnixMs">The same for <paramref name="DeepErrors"/>.</param>
public readonly record struct ScrubFindings(long ScrubUnixMs, int Errors, long DeepScrubUnixMs, int DeepErrors)
{
    private readonly ImmutableArray<BadCopies> _byOsd;

    /// <summary>The bad copies per OSD, sorted. Only the primary that found them knows this; on other copies it is empty.</summary>
    public ImmutableArray<BadCopies> ByOsd
    {
        get => _byOsd.IsDefault ? [] : _byOsd;
        init => _byOsd = value;
    }

    public int CountIn(PgHistory history) => CountOf(Errors, DeepErrors, history);

    public int CountOf(BadCopies copies, PgHistory history) => CountOf(copies.Errors, copies.DeepErrors, history);

    /// <summary>Whether the findings are equal, ignoring which OSDs have the bad copies.</summary>
    public bool IsAs(ScrubFindings other) => this with { ByOsd = default } == other with { ByOsd = default };

    /// <summary>Returns the findings without the bad copies that no longer exist.</summary>
    public ScrubFindings Without(Func<BadCopies, bool> isGone)
    {
        ImmutableArray<BadCopies> gone = [.. ByOsd.Where(isGone)];
        return gone.IsEmpty ? this : this with
        {
            Errors = Errors - gone.Sum(static c => c.Errors),
            DeepErrors = DeepErrors - gone.Sum(static c => c.DeepErrors),
            ByOsd = [.. ByOsd.Except(gone)],
        };
    }

    private int CountOf(int errors, int deepErrors, PgHistory history) =>
        (ScrubUnixMs == history.LastScrubUnixMs ? errors : 0) + (DeepScrubUnixMs == history.LastDeepScrubUnixMs ? deepErrors : 0);
}
