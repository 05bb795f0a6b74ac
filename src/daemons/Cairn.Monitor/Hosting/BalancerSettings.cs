using Cairn.Configuration;
using Cairn.Monitor.State.Balancing;

namespace Cairn.Monitor.Hosting;

/// <summary>The balancer's options and its evaluation interval.</summary>
internal sealed record BalancerSettings(BalancerOptions Options, TimeSpan Interval)
{
    public static BalancerSettings From(CairnConfig config)
    {
        BalancerOptions options = new()
        {
            Enabled = config.GetText("balancer_mode") != "off",
            MaxMisplacedRatio = config.GetRatio("target_max_misplaced_ratio"),
            MaxDeviation = config.GetRatio("upmap_max_deviation"),
        };
        return new BalancerSettings(options, config.GetDuration("balancer_interval"));
    }
}
