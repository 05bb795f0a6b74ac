using Cairn.Cli.Shell;

namespace Cairn.Cli.Balancing;

/// <summary>The balancer's settings and remaining work.</summary>
internal sealed record BalancerView(string Mode, string TargetMaxMisplacedRatio, double Deviation, int MovesLeft, int UpmapItems)
{
    public void Write(TextWriter output)
    {
        output.WriteLine($"mode                        {Mode}");
        output.WriteLine($"target_max_misplaced_ratio  {TargetMaxMisplacedRatio}");
        output.WriteLine($"maximum deviation           {UnitFormatter.FormatNumber(Deviation, "0.0")} PGs");
        output.WriteLine($"pending replica moves       {MovesLeft}");
        output.WriteLine($"PGs with upmap entries      {UpmapItems}");
    }
}
