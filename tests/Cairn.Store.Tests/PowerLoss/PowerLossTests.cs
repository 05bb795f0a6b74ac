using System.Globalization;

namespace Cairn.Store.Tests.PowerLoss;

/// <summary>
/// Cuts the power at every write and sync of random histories, starts again, and compares: what was acknowledged is there, whole, and what
/// is there beyond is whole too. <c>scripts/soak store</c> asks for more by CAIRN_STORE_CUTS and for others by CAIRN_STORE_SEED.
/// </summary>
public sealed class PowerLossTests
{
    /// <summary>The first ten seeds include every layout and every option that a history derives from its seed.</summary>
    private const int HistoriesMin = 10;

    private static readonly int Cuts = Setting("CAIRN_STORE_CUTS", 0);
    private static readonly int FirstSeed = Setting("CAIRN_STORE_SEED", 1);

    [Fact]
    public async Task Every_cut_point_leaves_a_prefix_with_all_that_was_acknowledged()
    {
        int seed = FirstSeed - 1;
        int cuts = 0;
        int disks = 0;
        int ringWrites = 0;
        TimeSpan before = Environment.CpuUsage.TotalTime;
        await Task.WhenAll(Enumerable.Range(0, Environment.ProcessorCount).Select(_ => Task.Run(async () =>
        {
            int number;
            while ((number = Interlocked.Increment(ref seed)) < FirstSeed + HistoriesMin || Volatile.Read(ref cuts) < Cuts)
            {
                // Of two histories one is on a raw device, of ten one has a fast device too, and of eight two clean all the time.
                var campaign = new CutCampaign(number, onDevice: number % 2 == 0, churn: number % 8 >= 6, split: number % 10 == 0);
                int done = await campaign.Run(honest: true);
                Interlocked.Add(ref cuts, done);
                Interlocked.Add(ref disks, campaign.DisksSeen);
                Interlocked.Add(ref ringWrites, campaign.RingWrites);
            }
        })));
        seed -= Environment.ProcessorCount; // Each worker drew one seed that it did not use.
        double cpuMs = (Environment.CpuUsage.TotalTime - before).TotalMilliseconds / cuts;
        TestContext.Current.TestOutputHelper?.WriteLine(
            $"{cuts} cut points in histories {FirstSeed} to {seed}, {disks} different disks, {ringWrites} commits by a ring, "
            + $"{cpuMs:f2} ms of CPU each");
        Assert.NotEqual(0, ringWrites);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Power_cut_while_segments_are_cleaned_and_written_anew_leaves_such_a_prefix_too(bool onDevice)
    {
        int cuts = await new CutCampaign(FirstSeed + 7, onDevice, churn: true).Run(honest: true);
        Assert.True(cuts > 400, $"{cuts} cut points");
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Power_cut_of_a_store_on_two_devices_leaves_such_a_prefix_too(bool churn)
    {
        int cuts = await new CutCampaign(FirstSeed + 2, onDevice: true, churn, split: true).Run(honest: true);
        Assert.True(cuts > 200, $"{cuts} cut points");
    }

    [Fact]
    public async Task A_disk_that_skips_flushes_is_found_out()
    {
        Exception e = await Assert.ThrowsAnyAsync<Exception>(() => new CutCampaign(1).Run(honest: false));

        // The check after a cut must report it: as lost or inconsistent data, or as a store that refuses to open.
        Assert.Matches(@"^seed 1, (cut|killed) at \d+", e.Message);
        Assert.True(e is Xunit.Sdk.TrueException or { InnerException: IOException }, e.ToString());
    }

    private static int Setting(string name, int standard) =>
        Environment.GetEnvironmentVariable(name) is { } text ? int.Parse(text, CultureInfo.InvariantCulture) : standard;
}
