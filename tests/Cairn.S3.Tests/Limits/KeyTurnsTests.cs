using Cairn.Buckets.Index;

namespace Cairn.S3.Tests.Limits;

public sealed class KeyTurnsTests
{
    [Fact]
    public async Task The_turns_on_a_key_follow_each_other_and_leave_nothing_behind()
    {
        KeyTurns turns = new();
        using CancellationTokenSource abandon = new();
        IDisposable first = await turns.WaitAsync("k", default);
        Task<IDisposable> second = turns.WaitAsync("k", default);
        Task<IDisposable> canceled = turns.WaitAsync("k", abandon.Token);
        Task<IDisposable> last = turns.WaitAsync("k", default);
        (await turns.WaitAsync("another", default)).Dispose();
        Assert.False(second.IsCompleted);

        first.Dispose();
        using (await second)
        {
            Assert.False(canceled.IsCompleted);
            await abandon.CancelAsync();
            await Assert.ThrowsAnyAsync<OperationCanceledException>(() => canceled);
        }

        Assert.True(turns.IsContended("k"));
        (await last).Dispose();
        Assert.False(turns.IsContended("k"));
    }
}
