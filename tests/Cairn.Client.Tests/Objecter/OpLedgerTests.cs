using Cairn.Client.Objecter;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client.Tests.Objecter;

public sealed class OpLedgerTests
{
    /// <summary>An OSD takes data slowly, and the application gives each write up after a second and tries again.</summary>
    [Fact]
    public void What_was_given_up_has_its_room_until_it_has_left()
    {
        var ledger = new OpLedger(new ObjecterOptions { InFlightBytesMax = 100 });
        PendingOp first = Write(80);
        PendingOp second = Write(80);
        Assert.True(ledger.TryEnter(first));
        IDisposable frame = first.Lend(TimeProvider.System);
        ledger.GiveUp(first);
        Assert.False(ledger.TryEnter(second));
        Assert.Null(ledger.TryAdmitNext());
        frame.Dispose();
        Assert.Same(second, ledger.TryAdmitNext());
        ledger.GiveUp(second); // It was never sent.
        Assert.True(ledger.TryEnter(Write(80)));
    }

    /// <summary>Who does not know an object's size asks for more than there is, and the shortest call of all reads to the end.</summary>
    [Theory]
    [InlineData(0)]
    [InlineData(int.MaxValue)]
    public void Reads_of_unknown_size_run_together_until_they_prove_to_be_large(ulong length)
    {
        const int Max = 1000;
        var ledger = new OpLedger(new ObjecterOptions { InFlightOpsMax = Max });
        List<PendingOp> small = Enter();
        Assert.Equal(Max, small.Count);
        Finish(small, 1_000);

        List<PendingOp> large = Enter();
        Assert.Equal(Max, large.Count);
        Finish(large, 4 << 20);
        Assert.Equal(25, Enter().Count); // 100 MiB of 4 MiB each.

        List<PendingOp> Enter()
        {
            List<PendingOp> entered = [];
            PendingOp read;
            while (entered.Count < Max
                && ledger.TryEnter(read = new(1, new ObjectId(1, "", "o"), null, [new ReadOp(0, length)], static _ => "")))
            {
                entered.Add(read);
            }

            return entered;
        }

        void Finish(List<PendingOp> reads, long answered) => reads.ForEach(read =>
        {
            ledger.Finish(read);
            ledger.NoteAnswer(read, answered);
        });
    }

    private static PendingOp Write(int bytes) => new(1, new ObjectId(1, "", "o"), null, [new WriteFullOp(new byte[bytes])], static _ => "");
}
