using System.Threading.Channels;
using Cairn.Monitor.Raft;
using Microsoft.Extensions.Time.Testing;

namespace Cairn.Monitor.Tests;

public sealed class ReadBarrierTests
{
    private readonly FakeTimeProvider _time = new();
    private readonly Channel<TaskCompletionSource> _rounds = Channel.CreateUnbounded<TaskCompletionSource>();
    private readonly ReadBarrier _barrier;

    public ReadBarrierTests() => _barrier = new ReadBarrier(StartRound, _time);

    [Fact]
    public async Task Heartbeats_share_one_round_that_starts_after_their_arrival()
    {
        Task query = _barrier.PassNowAsync();
        TaskCompletionSource earlier = await TakeRoundAsync();
        Task[] heartbeats = [.. Enumerable.Range(0, 10).Select(_ => _barrier.PassSoonAsync())];
        earlier.SetResult();
        await query;
        Assert.Equal(0, _rounds.Reader.Count);

        _time.Advance(ReadBarrier.MaxDelay);
        TaskCompletionSource shared = await TakeRoundAsync();
        shared.SetException(new NotRaftLeaderException("deposed"));

        foreach (Task heartbeat in heartbeats)
        {
            await Assert.ThrowsAsync<NotRaftLeaderException>(() => heartbeat.WaitAsync(Hang.Limit));
        }

        Assert.Equal(0, _rounds.Reader.Count);
    }

    [Fact]
    public async Task A_query_starts_a_round_at_once_which_also_serves_the_waiting_heartbeats()
    {
        Task[] callers = [_barrier.PassSoonAsync(), _barrier.PassSoonAsync(), _barrier.PassNowAsync()];
        Assert.Equal(1, _rounds.Reader.Count);
        Assert.DoesNotContain(callers, static caller => caller.IsCompleted);

        TaskCompletionSource round = await TakeRoundAsync();
        round.SetResult();
        await Task.WhenAll(callers).WaitAsync(Hang.Limit);
    }

    private Task StartRound()
    {
        TaskCompletionSource round = new();
        _rounds.Writer.TryWrite(round);
        return round.Task;
    }

    private Task<TaskCompletionSource> TakeRoundAsync() => _rounds.Reader.ReadAsync().AsTask().WaitAsync(Hang.Limit);
}
