using Cairn.Maps;

namespace Cairn.Monitor.State.Liveness;

/// <summary>What the cluster will do about an OSD that is down but in, unless it comes back.</summary>
/// <param name="RemainingMs">The time until it has been down for long enough to be marked out, or 0 if it has.</param>
/// <param name="Blocker">Why it will stay in even then, as a clause that can follow "because", or null.</param>
public sealed record MarkOutForecast(OsdId Osd, long RemainingMs, string? Blocker)
{
    public bool IsReady => RemainingMs == 0 && Blocker is null;
}
