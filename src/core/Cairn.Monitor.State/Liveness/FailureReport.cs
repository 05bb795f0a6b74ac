using Cairn.Maps;

namespace Cairn.Monitor.State.Liveness;

/// <summary>One OSD's report that another has failed, or has not failed after all.</summary>
/// <param name="ReporterUpFrom">The epoch in which the reporter came up. It identifies the reporter's incarnation.</param>
/// <param name="UpFrom">The epoch in which the failed OSD came up. It identifies the incarnation that failed.</param>
/// <param name="Network">Which of the two networks has failed. It is empty unless exactly one has.</param>
public sealed record FailureReport(
    OsdId Reporter, Epoch ReporterUpFrom, OsdId Osd, Epoch UpFrom, FailureKind Kind, long FailedForMs, string Network = "");
