using System.Collections.Immutable;
using Cairn.Pg.Info;

namespace Cairn.Pg.Scrub;

/// <summary>
/// The number of errors that scrubs found and that have not been repaired. Errors that only a deep scrub can find
/// remain until the next deep scrub. Replicas store the findings too, so that they survive a change of primary.
/// </summary>
/// <param name="ScrubUnixMs">
/// The time of the scrub that counted <paramref name="Errors"/>. They are obsolete as soon as a newer scrub is known.
/// </param>
/// <param name="DeepScrubUnixMs">The time of the deep scrub that counted <paramref name="DeepErrors"/>.</param>
public readonly record struct ScrubFindings(long ScrubUnixMs, int Errors, long DeepScrubUnixMs, int DeepErrors)
{
    private readonly ImmutableArray<OsdScrubErrors> _byOsd;

    /// <summary>
    /// The errors per OSD, sorted. Only the primary that found them has this information; on other replicas it is
    /// empty.
    /// </summary>
    public ImmutableArray<OsdScrubErrors> ByOsd
    {
        get => _byOsd.IsDefault ? [] : _byOsd;
        init => _byOsd = value;
    }

    public int GetErrorCount(PgHistory history) => CountErrors(Errors, DeepErrors, history);

    public int CountErrors(OsdScrubErrors copies, PgHistory history) =>
        CountErrors(copies.Errors, copies.DeepErrors, history);

    /// <summary>Whether the findings are equal, ignoring which OSDs have the errors.</summary>
    public bool HasSameCounts(ScrubFindings other) => this with { ByOsd = default } == other with { ByOsd = default };

    /// <summary>Returns the findings without the errors of replicas that no longer exist.</summary>
    public ScrubFindings WithoutObsoleteErrors(Func<OsdScrubErrors, bool> isObsolete)
    {
        ImmutableArray<OsdScrubErrors> obsolete = [.. ByOsd.Where(isObsolete)];
        if (obsolete.IsEmpty)
        {
            return this;
        }

        return this with
        {
            Errors = Errors - obsolete.Sum(static osd => osd.Errors),
            DeepErrors = DeepErrors - obsolete.Sum(static osd => osd.DeepErrors),
            ByOsd = [.. ByOsd.Except(obsolete)],
        };
    }

    /// <summary>Adds up the counts that are from the latest scrub of their kind.</summary>
    private int CountErrors(int errors, int deepErrors, PgHistory history)
    {
        int currentErrors = ScrubUnixMs == history.LastScrubUnixMs ? errors : 0;
        int currentDeepErrors = DeepScrubUnixMs == history.LastDeepScrubUnixMs ? deepErrors : 0;
        return currentErrors + currentDeepErrors;
    }
}
