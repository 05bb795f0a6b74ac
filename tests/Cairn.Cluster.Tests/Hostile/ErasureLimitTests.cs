using Cairn.Client;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests.Hostile;

[Soak]
public sealed class ErasureLimitTests
{
    private const int MiB = 1 << 20;

    [Fact]
    public async Task A_small_request_that_would_encode_a_whole_large_object_is_rejected()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 3);
        await cluster.CairnAsync("pool", "create", "ec", "--erasure", "2+1", "--unit", "1MiB", "--pg-num", "1");
        await using CairnClient client = await cluster.ConnectAsync();
        PoolContext pool = await client.OpenPoolAsync("ec");
        await pool.WriteAsync("o", (128 * MiB) - 1, new byte[] { 7 });

        // Each step zeroes one half of a stripe, whose other half must be read to compute the parity.
        ObjectOperation zeroHalves = new();
        for (long stripe = 0; stripe < 64; stripe++)
        {
            zeroHalves.Zero(stripe * 2 * MiB, MiB);
        }

        CairnException error = await Assert.ThrowsAsync<CairnException>(() => pool.OperateAsync("o", zeroHalves));
        Assert.Equal(CairnStatus.TooLarge, error.Status);

        await pool.ZeroAsync("o", 1, 100 * MiB);
        await pool.WriteAsync("o", 1, new byte[20 * MiB]);
        Assert.Equal([7], (await pool.ReadAsync("o", (128 * MiB) - 1, 1)).ToArray());
    }
}
