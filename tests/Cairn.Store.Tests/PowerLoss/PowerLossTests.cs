using System.Globalization;

namespace Cairn.Store.Tests.PowerLoss;

/// <summary>
/// Cuts the power at every write and sync of random histories, starts again, and compares: what was acknowledged is there, whole, and what
/// is there beyond is whole too. <c>scripts/soak store</c> asks for more by CAIRN_STORE_CUTS and for others by CAIRN_STORE_SEED.
/// </summary>
public sealed class PowerLossTests
{
    private static readonly int Cuts = Setting("CAIRN_STORE_CUTS", 40_000);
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
            while (Volatile.Read(ref cuts) < Cuts)
            {
                // Of two histories one is on a raw device, of ten one has a fast device too, and of eight two clean all the time.
                int number = Interlocked.Increment(ref seed);
                var campaign = new CutCampaign(number, onDevice: number % 2 == 0, churn: number % 8 >= 6, split: number % 10 == 0);
                int done = await campaign.Run(honest: true);
                Interlocked.Add(ref cuts, done);
                Interlocked.Add(ref disks, campaign.DisksSeen);
                Interlocked.Add(ref ringWrites, campaign.RingWrites);
            }
        })));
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
    public async Task A_disk_that_skips_flushes_is_found_out() =>
        await Assert.ThrowsAnyAsync<Exception>(async () =>
        {
            for (int seed = 1; seed <= 5; seed++)
            {
                await new CutCampaign(seed).Run(honest: false);
            }
        });

    private static int Setting(string name, int standard) =>
        Environment.GetEnvironmentVariable(name) is { } text ? int.Parse(text, CultureInfo.InvariantCulture) : standard;
}
