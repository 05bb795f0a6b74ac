using Cairn.Client.Tests.Fakes;

namespace Cairn.Client.Tests.Objecter;

public sealed class CanceledWriteTests
{
    [Theory]
    [InlineData(100)]
    [InlineData(100_000)]
    public async Task A_canceled_write_never_stores_what_its_buffer_holds_later(int length)
    {
        await using FakeCluster cluster = new(osds: 1);
        await cluster.Pool.WriteFullAsync("a", new byte[length]);
        using var cancellation = new CancellationTokenSource();
        byte[] buffer = new byte[length];

        // The second frame waits in the connection's queue behind the large one.
        Task large = cluster.Pool.WriteFullAsync("large", new byte[16 << 20]);
        Task canceled = cluster.Pool.WriteFullAsync("a", buffer, cancellation.Token);
        cancellation.Cancel();
        Array.Fill(buffer, (byte)1);
        await canceled.ConfigureAwait(
            ConfigureAwaitOptions.SuppressThrowing | ConfigureAwaitOptions.ContinueOnCapturedContext
        );
        await large;

        Assert.Equal(new byte[length], await cluster.Pool.ReadAsync("a"));
    }
}
