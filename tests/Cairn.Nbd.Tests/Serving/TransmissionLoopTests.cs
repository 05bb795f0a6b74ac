using System.Buffers.Binary;
using System.Net.Sockets;
using Cairn.Client.Tests.Fakes;
using Cairn.Messaging.DataPlane.Loops;
using Cairn.Messaging.DataPlane.Transport;
using Cairn.Nbd.Devices;
using Cairn.Nbd.Protocol;
using Cairn.Nbd.Serving;
using Cairn.Volumes;
using Cairn.Volumes.Tests;

namespace Cairn.Nbd.Tests.Serving;

public sealed class TransmissionLoopTests
{
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task A_client_that_is_gone_within_its_data_leaves_no_memory_taken(bool isReset)
    {
        await using VolumeWorld world = new();
        await using Volume volume = await world.CreateAsync(1 << 20);
        RequestBudget.Share share = new RequestBudget(1 << 30).NewShare();
        Export export = new(world.Pool, volume);
        EndingChannel channel = new(Write(1 << 20)[..1000], isReset);
        ReplySender sender = new(channel, null, share.Return);
        TransmissionLoop loop = new(new ClientInput(channel), sender, export, default, share, static () => true);
        Exception? end = await Record.ExceptionAsync(() => loop.RunAsync().WaitAsync(VolumeWorld.Limit));
        Assert.Equal(isReset, end is IOException);
        Assert.Equal((0, 0L), (share.Requests, share.Bytes));
    }

    /// <summary>In an outage a server that stops can't wait for all. Who uses the disk is to see a pause, and no error.</summary>
    [Fact]
    public async Task What_the_cluster_has_not_done_when_the_server_stops_is_not_answered()
    {
        await using VolumeWorld world = new();
        await using Volume volume = await world.CreateAsync(1 << 20);
        TaskCompletionSource swallowed = new(TaskCreationOptions.RunContinuationsAsynchronously);
        world.DecideAll(op => op.IsWrite && swallowed.TrySetResult() ? Fate.Swallow : Fate.Answer);
        RequestBudget.Share share = new RequestBudget(1 << 30).NewShare();
        Export export = new(world.Pool, volume);
        EndingChannel channel = new(Write(4096), isReset: false);
        ReplySender sender = new(channel, null, share.Return);
        Task serving = new TransmissionLoop(new ClientInput(channel), sender, export, default, share, static () => true).RunAsync();
        await swallowed.Task.WaitAsync(VolumeWorld.Limit);
        await world.Cluster.Objecter.DisposeAsync();
        await serving.WaitAsync(VolumeWorld.Limit);
        Assert.Equal((0, true), (channel.Sent, channel.IsAborted));
        Assert.Equal((0, 0L), (share.Requests, share.Bytes));
    }

    /// <summary>It may have written newer data through another connection by now.</summary>
    [Fact]
    public async Task What_a_client_had_sent_before_it_hung_up_is_not_written()
    {
        await using VolumeWorld world = new();
        await using Volume volume = await world.CreateAsync(1 << 20);
        RequestBudget.Share share = new RequestBudget(1 << 30).NewShare();
        Export export = new(world.Pool, volume);
        EndingChannel channel = new(Write(4096), isReset: false) { HasHungUp = true };
        ReplySender sender = new(channel, null, share.Return);
        TransmissionLoop loop = new(new ClientInput(channel), sender, export, default, share, static () => true);
        int objects = world.Cluster.Objects.Count;
        await loop.RunAsync().WaitAsync(VolumeWorld.Limit);
        Assert.Equal((objects, 0), (world.Cluster.Objects.Count, channel.Sent));
        Assert.Equal((0, 0L), (share.Requests, share.Bytes));
    }

    [Fact]
    public void A_client_has_hung_up_when_it_closed_its_end_and_not_when_we_read_no_further()
    {
        (Socket ours, Socket theirs) = SocketPair.Create();
        using LoopChannel channel = new(ours, EventLoop.NextConnecting());
        using (theirs)
        {
            theirs.Send(Write(4096));
            Assert.False(channel.HasHungUp);
            NbdConnection.EndReading(ours);
            Assert.False(channel.HasHungUp);
        }

        // A child that another test starts has a copy of the socket until its exec.
        Assert.True(SpinWait.SpinUntil(() => channel.HasHungUp, VolumeWorld.Limit));
    }

    /// <summary>A request to write so many zeroes at the volume's beginning.</summary>
    private static byte[] Write(int length)
    {
        byte[] write = new byte[Request.Bytes + length];
        BinaryPrimitives.WriteUInt32BigEndian(write, 0x25609513);
        write[7] = 1;
        BinaryPrimitives.WriteInt32BigEndian(write.AsSpan(24), length);
        return write;
    }

    /// <summary>Gives what it has, and then ends.</summary>
    private sealed class EndingChannel(byte[] bytes, bool isReset) : IByteChannel
    {
        private int _given;

        public bool HasHungUp { get; init; }

        public int Sent { get; private set; }

        public bool IsAborted { get; private set; }

        public ValueTask<int> ReceiveAsync(Memory<byte> buffer, CancellationToken cancellationToken)
        {
            int count = Math.Min(buffer.Length, bytes.Length - _given);
            bytes.AsMemory(_given, count).CopyTo(buffer);
            _given += count;
            return count == 0 && isReset ? throw new IOException("connection reset by peer") : ValueTask.FromResult(count);
        }

        public ValueTask SendAsync(ReadOnlyMemory<byte> sent, CancellationToken cancellationToken) => ValueTask.CompletedTask;

        public ValueTask SendAsync(List<ArraySegment<byte>> parts, CancellationToken cancellationToken)
        {
            Sent += parts.Sum(static p => p.Count);
            return ValueTask.CompletedTask;
        }

        public void Abort() => IsAborted = true;

        public void Dispose()
        {
        }
    }
}
