using Cairn.Buckets.Index;

namespace Cairn.S3.Tests.Limits;

public sealed class KeyTurnsTests
{
    [Fact]
    public async Task The_turns_on_a_key_follow_each_other_and_leave_nothing_behind()
    {
        KeyTurns turns = new();
        using KeyTurns.Turn first = new(turns, "k");
        using KeyTurns.Turn second = new(turns, "k");
        await first.TakeIfContendedAsync(default);
        Assert.False(turns.IsContended("k"));

        await first.TakeAsync(default);
        Task waiting = second.TakeIfContendedAsync(default);
        await first.TakeAsync(default);
        Assert.False(waiting.IsCompleted);

        first.Dispose();
        await waiting;
        Assert.True(turns.IsContended("k"));

        second.Dispose();
        Assert.False(turns.IsContended("k"));
    }
}
