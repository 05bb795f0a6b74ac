using Cairn.Buckets.Data;

namespace Cairn.S3.Tests.Limits;

public sealed class BufferBudgetTests
{
    [Fact]
    public void Each_client_leaves_some_buffers_for_the_next_and_the_total_is_never_exceeded()
    {
        BufferBudget budget = new(buffers: 64);
        BufferBudget[] shares = [.. Enumerable.Range(0, 5).Select(_ => budget.CreateShare())];

        int[] reserved = [.. shares.Select(static share => Enumerable.Range(0, 100).Count(_ => share.TryReserve()))];

        Assert.Equal([48, 12, 3, 1, 0], reserved);
        shares[0].Release();
        Assert.True(shares[4].TryReserve());
    }
}
