using System.Globalization;

namespace Cairn.Store.Tests.PowerLoss;

/// <summary>
/// Cuts the power at every write and sync of random histories, restarts, and checks that all acknowledged transactions
/// are present and that no transaction is partial. <c>scripts/soak store</c> runs more cuts with CAIRN_STORE_CUTS and
/// other histories with CAIRN_STORE_SEED. A short <see cref="Campaign"/> runs the same histories, but tests only a
/// sample of their cut points.
/// </summary>
public sealed class PowerLossTests
{
    /// <summary>
    /// The first ten seeds include every layout and every option that a history derives from its seed.
    /// </summary>
    private const int HistoriesMin = 10;

    private static readonly int Cuts = GetSetting("CAIRN_STORE_CUTS", 0);
    private static readonly int FirstSeed = GetSetting("CAIRN_STORE_SEED", 1);

    [Fact]
    public async Task Every_cut_point_leaves_a_prefix_with_all_acknowledged_transactions()
    {
        int seed = FirstSeed - 1;
        int cuts = 0;
        int disks = 0;
        int ringWrites = 0;
        TimeSpan before = Environment.CpuUsage.TotalTime;
        await Task.WhenAll(
            Enumerable
                .Range(0, Environment.ProcessorCount)
                .Select(_ =>
                    Task.Run(async () =>
                    {
                        int number;
                        while (
                            (number = Interlocked.Increment(ref seed)) < FirstSeed + HistoriesMin
                            || Volatile.Read(ref cuts) < Cuts
                        )
                        {
                            // Half of the histories use a raw device, one in ten also has a fast device, and two in
                            // eight clean constantly.
                            var campaign = new PowerLossCampaign(
                                number,
                                onDevice: number % 2 == 0,
                                churn: number % 8 >= 6,
                                split: number % 10 == 0
                            );
                            int done = await campaign.Run(honorsSyncs: true);
                            Interlocked.Add(ref cuts, done);
                            Interlocked.Add(ref disks, campaign.DistinctImages);
                            Interlocked.Add(ref ringWrites, campaign.RingWrites);
                        }
                    })
                )
        );
        seed -= Environment.ProcessorCount; // Each worker drew one seed that it did not use.
        double cpuMs = (Environment.CpuUsage.TotalTime - before).TotalMilliseconds / cuts;
        TestContext.Current.TestOutputHelper?.WriteLine(
            $"{cuts} cut points in histories {FirstSeed} to {seed}, {disks} distinct disk images, {ringWrites} ring commits, "
                + $"{cpuMs:f2} ms of CPU per cut"
        );
        Assert.NotEqual(0, ringWrites);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Power_loss_during_segment_cleaning_and_reuse_leaves_a_valid_prefix(bool onDevice)
    {
        int cuts = await new PowerLossCampaign(FirstSeed + 7, onDevice, churn: true).Run(honorsSyncs: true);
        Assert.True(cuts > 400 / PowerLossCampaign.Stride, $"{cuts} cut points");
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Power_loss_on_a_store_with_two_devices_leaves_a_valid_prefix(bool churn)
    {
        int cuts = await new PowerLossCampaign(FirstSeed + 2, onDevice: true, churn, split: true).Run(
            honorsSyncs: true
        );
        Assert.True(cuts > 200 / PowerLossCampaign.Stride, $"{cuts} cut points");
    }

    [Fact]
    public async Task A_disk_that_ignores_flushes_is_detected()
    {
        Exception e = await Assert.ThrowsAnyAsync<Exception>(() => new PowerLossCampaign(1).Run(honorsSyncs: false));

        // The check after a cut must report it: as lost or inconsistent data, or as a store that refuses to open.
        Assert.Matches(@"^seed 1, (cut|killed) at \d+", e.Message);
        Assert.True(e is Xunit.Sdk.TrueException or { InnerException: IOException }, e.ToString());
    }

    private static int GetSetting(string name, int defaultValue) =>
        Environment.GetEnvironmentVariable(name) is { } text
            ? int.Parse(text, CultureInfo.InvariantCulture)
            : defaultValue;
}
