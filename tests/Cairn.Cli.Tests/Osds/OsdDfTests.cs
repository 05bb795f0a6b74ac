using Cairn.Admin.Osds;
using Cairn.Cli.Commands;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;

namespace Cairn.Cli.Tests.Osds;

public sealed class OsdDfTests
{
    /// <summary>
    /// An OSD stays full until it is clearly below the full ratio, so its utilization alone does not show the state.
    /// </summary>
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void A_full_OSD_is_marked(bool isFull)
    {
        OsdStat stat = new()
        {
            CapacityBytes = 100,
            UsedBytes = 94,
            Full = isFull,
        };
        OsdUsageReport usage = OsdUsageReport.From(
            new DfReply
            {
                Osds =
                {
                    new DfReply.Types.Osd
                    {
                        Up = true,
                        In = true,
                        Stat = stat,
                    },
                },
            }
        );
        Assert.Equal(
            isFull,
            OsdCommands.Format(usage).Any(static line => line.Contains("up, full", StringComparison.Ordinal))
        );
    }
}
