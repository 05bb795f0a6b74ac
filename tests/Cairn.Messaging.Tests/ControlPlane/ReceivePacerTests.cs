using System.IO.Pipelines;
using Cairn.Common;
using Cairn.Daemons;
using Cairn.Messaging.DataPlane;
using Microsoft.Extensions.Time.Testing;

namespace Cairn.Messaging.Tests.ControlPlane;

public sealed class ReceivePacerTests
{
    private readonly FakeTimeProvider _clock = new();

    [Fact]
    public async Task A_key_that_has_sent_too_much_on_one_connection_waits_on_all_of_them()
    {
        ReceivePacer pacer = new(EntityName.Client("greedy"), new RejectionLog(_clock), _clock);
        PipeReader first = Connect(pacer, ReceivePacer.BurstBytes + ReceivePacer.BytesPerSecond);
        PipeReader second = Connect(pacer, bytes: 1);
        ReadResult flood = await first.ReadAsync();
        first.AdvanceTo(flood.Buffer.End);

        Task<ReadResult> next = second.ReadAsync().AsTask();
        _clock.Advance(TimeSpan.FromMilliseconds(900));
        Assert.False(next.IsCompleted);

        _clock.Advance(TimeSpan.FromMilliseconds(100));
        Assert.Equal(1, (await next.WaitAsync(Hang.Limit)).Buffer.Length);
    }

    private static PipeReader Connect(ReceivePacer pacer, int bytes)
    {
        PipeReader received = PipeReader.Create(new System.Buffers.ReadOnlySequence<byte>(new byte[bytes]));
        return pacer.Apply(new Transport(received, PipeWriter.Create(Stream.Null))).Input;
    }

    private sealed record Transport(PipeReader Input, PipeWriter Output) : IDuplexPipe;
}
