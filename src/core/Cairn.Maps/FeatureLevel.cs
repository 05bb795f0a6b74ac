namespace Cairn.Maps;

/// <summary>
/// The feature levels that releases support. Each daemon announces its level, and a new level is enabled once all
/// daemons that need it support it, so a cluster can be upgraded one daemon at a time. A release adds at most one
/// level.
/// </summary>
/// <remarks>
/// The level also determines how the monitors apply a log entry. A starting monitor replays thousands of entries, and
/// must reproduce the same epochs, because OSDs and clients already have them. The effect of an entry at a released
/// level must therefore never change.
/// </remarks>
public static class FeatureLevel
{
    /// <summary>
    /// The level of release 0.1. The lower numbers belong to development versions, whose data is refused.
    /// </summary>
    public const uint Oldest = 18;

    /// <summary>
    /// The level of release 0.2, and the lowest at which this release writes entries. The upgrade from 0.1 is a full
    /// stop, so a monitor of 0.1 that is still running exits at the first such entry instead of misapplying it.
    /// </summary>
    public const uint Release02 = 19;

    /// <summary>The level that this release supports.</summary>
    public const uint Latest = Release02;

    /// <summary>
    /// Stands for a future release in tests of the negotiation. It has the same behavior as <see cref="Latest"/>.
    /// </summary>
    public const uint TestOnly = 1000;

    /// <summary>
    /// Chooses the level for the next log entry: the highest that all monitors support, but at least
    /// <see cref="Release02"/>.
    /// </summary>
    /// <param name="current">The highest level in the log. The cluster cannot return to a lower one.</param>
    /// <param name="supported">
    /// The level that each monitor supports, or 0 for a monitor that has not reported one.
    /// </param>
    public static uint Negotiate(uint current, IEnumerable<uint> supported)
    {
        uint supportedByAll = Math.Max(supported.Min(), Release02);
        return Math.Max(current, supportedByAll);
    }
}
