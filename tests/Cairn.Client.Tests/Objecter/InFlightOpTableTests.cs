using Cairn.Client.Objecter;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client.Tests.Objecter;

public sealed class InFlightOpTableTests
{
    /// <summary>
    /// An OSD receives data slowly, and the application cancels each write after a second and retries.
    /// </summary>
    [Fact]
    public void An_abandoned_operation_counts_against_the_budget_until_it_has_been_sent()
    {
        var ledger = new InFlightOpTable(new ObjecterOptions { MaxInFlightBytes = 100 });
        PendingOp first = Write(80);
        PendingOp second = Write(80);
        Assert.True(ledger.TryAdmit(first));
        IDisposable frame = first.BorrowBuffers();
        ledger.Abandon(first);
        Assert.False(ledger.TryAdmit(second));
        Assert.Null(ledger.TryAdmitNext());
        frame.Dispose();
        Assert.Same(second, ledger.TryAdmitNext());
        ledger.Abandon(second); // It was never sent.
        Assert.True(ledger.TryAdmit(Write(80)));
    }

    /// <summary>
    /// A caller that does not know an object's size requests more than exists, and the simplest call reads to the end.
    /// </summary>
    [Theory]
    [InlineData(0)]
    [InlineData(int.MaxValue)]
    public void Reads_of_unknown_size_run_concurrently_until_they_turn_out_to_be_large(ulong length)
    {
        const int Max = 1000;
        var ledger = new InFlightOpTable(new ObjecterOptions { MaxInFlightOps = Max });
        List<PendingOp> small = Enter();
        Assert.Equal(Max, small.Count);
        Finish(small, 1_000);

        List<PendingOp> large = Enter();
        Assert.Equal(Max, large.Count);
        Finish(large, 4 << 20);
        Assert.Equal(25, Enter().Count); // The budget of 100 MiB holds 25 reads of 4 MiB.

        List<PendingOp> Enter()
        {
            List<PendingOp> entered = [];
            while (entered.Count < Max)
            {
                PendingOp read = new(1, new ObjectId(1, "", "o"), null, [new ReadOp(0, length)], static _ => "");
                if (!ledger.TryAdmit(read))
                {
                    break;
                }

                entered.Add(read);
            }

            return entered;
        }

        void Finish(List<PendingOp> reads, long answered)
        {
            foreach (PendingOp read in reads)
            {
                ledger.Remove(read);
                ledger.RecordReplySize(read, answered);
            }
        }
    }

    private static PendingOp Write(int bytes) =>
        new(1, new ObjectId(1, "", "o"), null, [new WriteFullOp(new byte[bytes])], static _ => "");
}
