using Cairn.Configuration;

namespace Cairn.Client.Objecter;

/// <summary>Bounds of what a client has in flight.</summary>
internal sealed record ObjecterOptions
{
    public int InFlightOpsMax { get; init; } = 1024;

    public long InFlightBytesMax { get; init; } = 100 << 20;

    /// <summary>Zero: operations wait for ever.</summary>
    public TimeSpan OpTimeout { get; init; }

    public static ObjecterOptions From(CairnConfig config) => new()
    {
        InFlightOpsMax = config.GetInt("objecter_inflight_ops"),
        InFlightBytesMax = config.GetBytes("objecter_inflight_op_bytes"),
        OpTimeout = config.GetDuration("rados_osd_op_timeout"),
    };
}
