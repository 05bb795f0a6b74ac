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

    [Fact]
    public async Task A_key_is_exhausted_only_while_nearly_all_of_its_burst_is_used_up()
    {
        ReceivePacer pacer = new(EntityName.Client("greedy"), new RejectionLog(_clock), _clock);
        await ReceiveAsync(ReceivePacer.BurstBytes / 2);
        Assert.False(pacer.IsExhausted);

        await ReceiveAsync(ReceivePacer.BurstBytes / 2);
        Assert.True(pacer.IsExhausted);

        _clock.Advance(TimeSpan.FromSeconds(1));
        Assert.False(pacer.IsExhausted);

        async Task ReceiveAsync(int bytes)
        {
            PipeReader reader = Connect(pacer, bytes);
            ReadResult read = await reader.ReadAsync();
            reader.AdvanceTo(read.Buffer.End);
        }
    }

    private static PipeReader Connect(ReceivePacer pacer, int bytes)
    {
        PipeReader received = PipeReader.Create(new System.Buffers.ReadOnlySequence<byte>(new byte[bytes]));
        return pacer.Apply(new Transport(received, PipeWriter.Create(Stream.Null))).Input;
    }

    private sealed record Transport(PipeReader Input, PipeWriter Output) : IDuplexPipe;
}
