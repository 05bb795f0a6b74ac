using Cairn.Common;
using Cairn.Volumes.Writing;

namespace Cairn.Volumes.Tests.Writing;

public sealed class WriteSequencerTests
{
    [Fact]
    public async Task Waiting_for_the_writes_in_flight_neither_delays_later_ones_nor_waits_for_them()
    {
        WriteSequencer sequencer = new();
        WriteSequencer.Ticket earlier = sequencer.Enter(0, 1);
        Task waiting = sequencer.WhenEarlierCompleteAsync();
        Assert.True(sequencer.Enter(1, 1).Ready.IsCompleted);
        Assert.False(waiting.IsCompleted);
        sequencer.Exit(earlier);
        await waiting.WaitAsync(Hang.Limit);
    }

    [Fact]
    public void A_write_cannot_complete_before_an_earlier_one_that_overlaps_it()
    {
        WriteSequencer sequencer = new();
        sequencer.Enter(0, 2);
        WriteSequencer.Ticket later = sequencer.Enter(1, 2);

        Assert.Throws<InvariantException>(() => sequencer.Exit(later));
    }
}
