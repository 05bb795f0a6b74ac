using Cairn.Maps;

namespace Cairn.Monitor.State.Liveness;

/// <summary>An OSD's report that a peer has failed, or the withdrawal of such a report.</summary>
/// <param name="ReporterUpFrom">
/// The epoch in which the reporter came up. It identifies the reporter's incarnation.
/// </param>
/// <param name="UpFrom">The epoch in which the failed OSD came up. It identifies the incarnation that failed.</param>
/// <param name="Network">The network that has failed. Empty unless exactly one of the two has.</param>
public sealed record FailureReport(
    OsdId Reporter,
    Epoch ReporterUpFrom,
    OsdId Osd,
    Epoch UpFrom,
    FailureKind Kind,
    long FailedForMs,
    string Network = ""
);
