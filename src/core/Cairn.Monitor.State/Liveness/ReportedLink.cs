using Cairn.Maps;

namespace Cairn.Monitor.State.Liveness;

/// <summary>Two up OSDs, of which one currently reports the other as failed.</summary>
/// <param name="AtMs">When the report was last repeated.</param>
internal readonly record struct ReportedLink(OsdId Reporter, OsdId Target, long AtMs);
