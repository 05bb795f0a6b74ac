using Cairn.Configuration;

namespace Cairn.Client.Objecter;

/// <summary>Limits on what a client may have in flight.</summary>
internal sealed record ObjecterOptions
{
    public int MaxInFlightOps { get; init; } = 1024;

    public long MaxInFlightBytes { get; init; } = 100 << 20;

    /// <summary>The operation timeout. Zero means that operations wait indefinitely.</summary>
    public TimeSpan OpTimeout { get; init; }

    public static ObjecterOptions From(CairnConfig config) =>
        new()
        {
            MaxInFlightOps = config.GetInt("objecter_inflight_ops"),
            MaxInFlightBytes = config.GetBytes("objecter_inflight_op_bytes"),
            OpTimeout = config.GetDuration("rados_osd_op_timeout"),
        };
}
