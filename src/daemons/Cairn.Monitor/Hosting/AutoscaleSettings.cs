using Cairn.Configuration;
using Cairn.Monitor.State.Splitting;

namespace Cairn.Monitor.Hosting;

/// <summary>The autoscaler's options, and how often it looks.</summary>
internal sealed record AutoscaleSettings(AutoscaleOptions Options, TimeSpan Interval)
{
    public static AutoscaleSettings From(CairnConfig config) => new(
        new AutoscaleOptions
        {
            PgsPerOsdTarget = (uint)config.GetNumber("mon_target_pg_per_osd"),
            PgsPerOsdMax = (uint)config.GetNumber("mon_max_pg_per_osd"),
            PgBytesMin = config.GetBytes("mon_pg_autoscale_min_pg_size"),
            MisplacedRatioMax = config.GetRatio("target_max_misplaced_ratio"),
        },
        config.GetDuration("mon_pg_autoscale_interval"));
}
