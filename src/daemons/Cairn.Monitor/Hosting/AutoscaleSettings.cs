using Cairn.Configuration;
using Cairn.Monitor.State.Autoscaling;

namespace Cairn.Monitor.Hosting;

/// <summary>The autoscaler's options and its evaluation interval.</summary>
internal sealed record AutoscaleSettings(AutoscaleOptions Options, TimeSpan Interval)
{
    public static AutoscaleSettings From(CairnConfig config)
    {
        AutoscaleOptions options = new()
        {
            TargetPgsPerOsd = (uint)config.GetInt64("mon_target_pg_per_osd"),
            MaxPgsPerOsd = (uint)config.GetInt64("mon_max_pg_per_osd"),
            MinPgBytes = config.GetBytes("mon_pg_autoscale_min_pg_size"),
            MaxMisplacedRatio = config.GetRatio("target_max_misplaced_ratio"),
        };
        return new AutoscaleSettings(options, config.GetDuration("mon_pg_autoscale_interval"));
    }
}
