using System.Buffers.Binary;
using System.Net.Sockets;
using Cairn.Maps.Wire;
using Cairn.Messaging.DataPlane.Loops;
using Cairn.Messaging.DataPlane.Transport;
using Cairn.Nbd.Devices;
using Cairn.Nbd.Protocol;
using Cairn.Nbd.Serving;
using Cairn.Volumes;

namespace Cairn.Nbd.Tests.Serving;

public sealed class TransmissionLoopTests
{
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task A_client_that_disconnects_in_the_middle_of_a_payload_leaks_no_budget(bool isReset)
    {
        await using VolumeTestContext world = new();
        await using Volume volume = await world.CreateAsync(1 << 20);
        RequestBudget.Share share = new RequestBudget(1 << 30).CreateShare();
        Export export = new(volume, new GuestId());
        ScriptedChannel channel = new(BuildWriteRequest(1 << 20)[..1000], isReset);
        ReplySender sender = new(channel, null, share.Release);
        TransmissionLoop loop = new(new BufferedChannelReader(channel), sender, export, default, share, static () =>
            true
        );
        Exception? end = await Record.ExceptionAsync(() => loop.RunAsync().WaitAsync(VolumeTestContext.Limit));
        Assert.Equal(isReset, end is IOException);
        Assert.Equal((0, 0L), (share.Requests, share.Bytes));
    }

    /// <summary>
    /// During an outage, a server that is shutting down cannot wait for all requests. The device's user should see a
    /// pause, not an error.
    /// </summary>
    [Fact]
    public async Task Requests_that_are_incomplete_at_shutdown_get_no_reply()
    {
        await using VolumeTestContext world = new();
        await using Volume volume = await world.CreateAsync(1 << 20);
        TaskCompletionSource swallowed = new(TaskCreationOptions.RunContinuationsAsynchronously);
        world.IsIgnored = op => op.IsWrite && swallowed.TrySetResult();
        RequestBudget.Share share = new RequestBudget(1 << 30).CreateShare();
        Export export = new(volume, new GuestId());
        ScriptedChannel channel = new(BuildWriteRequest(4096), isReset: false);
        ReplySender sender = new(channel, null, share.Release);
        Task serving = new TransmissionLoop(
            new BufferedChannelReader(channel),
            sender,
            export,
            default,
            share,
            static () => true
        ).RunAsync();
        await swallowed.Task.WaitAsync(VolumeTestContext.Limit);
        await world.Client.DisposeAsync();
        await serving.WaitAsync(VolumeTestContext.Limit);
        Assert.Equal((0, true), (channel.Sent, channel.IsAborted));
        Assert.Equal((0, 0L), (share.Requests, share.Bytes));
    }

    /// <summary>It may already have written newer data over another connection.</summary>
    [Fact]
    public async Task Writes_received_from_a_client_that_has_disconnected_are_not_applied()
    {
        await using VolumeTestContext world = new();
        await using Volume volume = await world.CreateAsync(1 << 20);
        RequestBudget.Share share = new RequestBudget(1 << 30).CreateShare();
        Export export = new(volume, new GuestId());
        ScriptedChannel channel = new(BuildWriteRequest(4096), isReset: false) { HasHungUp = true };
        ReplySender sender = new(channel, null, share.Release);
        TransmissionLoop loop = new(new BufferedChannelReader(channel), sender, export, default, share, static () =>
            true
        );
        int objects = world.Objects.Count;
        await loop.RunAsync().WaitAsync(VolumeTestContext.Limit);
        Assert.Equal((objects, 0), (world.Objects.Count, channel.Sent));
        Assert.Equal((0, 0L), (share.Requests, share.Bytes));
    }

    [Fact]
    public async Task The_reason_for_an_IO_error_is_reported_once_per_connection()
    {
        await using VolumeTestContext world = new();
        await using Volume volume = await world.CreateAsync(1 << 20);
        RequestBudget.Share share = new RequestBudget(1 << 30).CreateShare();
        ScriptedChannel channel = new([.. BuildWriteRequest(4096), .. BuildWriteRequest(4096)], isReset: false);
        List<string> reasons = [];
        TransmissionLoop loop = new(
            new BufferedChannelReader(channel),
            new(channel, null, share.Release),
            new(volume, new GuestId()),
            default,
            share,
            static () => true,
            admit: static () => throw new InvalidDataException("corrupt"),
            onFirstIoError: reasons.Add
        );
        await loop.RunAsync().WaitAsync(VolumeTestContext.Limit);
        Assert.Equal(["corrupt"], reasons);
    }

    [Fact]
    public void A_hangup_is_reported_when_the_client_closes_its_end_but_not_when_the_server_stops_reading()
    {
        (Socket ours, Socket theirs) = SocketPair.Create();
        using LoopChannel channel = new(ours, EventLoop.GetNextClientLoop());
        using (theirs)
        {
            theirs.Send(BuildWriteRequest(4096));
            Assert.False(channel.HasHungUp);
            NbdConnection.ShutdownReceive(ours);
            Assert.False(channel.HasHungUp);
        }

        // A child process started by another test has a copy of the socket until it calls exec.
        Assert.True(SpinWait.SpinUntil(() => channel.HasHungUp, VolumeTestContext.Limit));
    }

    /// <summary>Builds a request that writes the given number of zeros at the start of the volume.</summary>
    private static byte[] BuildWriteRequest(int length)
    {
        byte[] request = new byte[NbdRequest.Bytes + length];
        BinaryPrimitives.WriteUInt32BigEndian(request, 0x25609513);
        request[7] = 1;
        BinaryPrimitives.WriteInt32BigEndian(request.AsSpan(24), length);
        return request;
    }

    /// <summary>Returns its bytes and then ends or resets the stream.</summary>
    private sealed class ScriptedChannel(byte[] bytes, bool isReset) : IByteChannel
    {
        private int _position;

        public bool HasHungUp { get; init; }

        public int Sent { get; private set; }

        public bool IsAborted { get; private set; }

        public ValueTask<int> ReceiveAsync(Memory<byte> buffer, CancellationToken cancellationToken)
        {
            int count = Math.Min(buffer.Length, bytes.Length - _position);
            bytes.AsMemory(_position, count).CopyTo(buffer);
            _position += count;
            return count == 0 && isReset
                ? throw new IOException("connection reset by peer")
                : ValueTask.FromResult(count);
        }

        public ValueTask SendAsync(ReadOnlyMemory<byte> sent, CancellationToken cancellationToken) =>
            ValueTask.CompletedTask;

        public ValueTask SendAsync(List<ArraySegment<byte>> parts, CancellationToken cancellationToken)
        {
            Sent += parts.Sum(static p => p.Count);
            return ValueTask.CompletedTask;
        }

        public void Abort() => IsAborted = true;

        public void Dispose() { }
    }
}
