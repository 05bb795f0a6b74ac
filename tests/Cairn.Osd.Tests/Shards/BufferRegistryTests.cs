using Cairn.Objects.Operations;
using Cairn.Osd.Shards;

namespace Cairn.Osd.Tests.Shards;

public sealed class BufferRegistryTests
{
    private readonly BufferRegistry _buffers = new();

    [Fact]
    public void A_buffer_lives_until_the_shard_and_every_frame_have_released_it()
    {
        byte[] array = new byte[100];
        var owner = new Owner();
        RefCountedBuffer? buffer = _buffers.Register(array.AsMemory(10, 50), owner);
        RefCountedBuffer? frame = _buffers.Retain(array.AsMemory(20, 5));
        Assert.Same(buffer, frame);
        _buffers.Unregister(buffer);
        Assert.Equal(0, owner.Disposed);
        frame!.Dispose();
        Assert.Equal(1, owner.Disposed);
    }

    [Fact]
    public void A_slice_of_an_unknown_array_has_no_owner() => Assert.Null(_buffers.Retain(new byte[3]));

    [Fact]
    public void An_unregistered_array_has_no_owner()
    {
        byte[] array = new byte[8];
        var owner = new Owner();
        _buffers.Unregister(_buffers.Register(array, owner));
        Assert.Equal(1, owner.Disposed);
        Assert.Null(_buffers.Retain(array));
        Assert.Equal(0, _buffers.Count);
    }

    [Fact]
    public void An_older_buffer_is_still_found_after_a_newer_one_is_registered()
    {
        byte[][] arrays = [new byte[8], new byte[8], new byte[8]];
        RefCountedBuffer?[] buffers = [.. arrays.Select(array => _buffers.Register(array, new Owner()))];
        for (int i = 0; i < arrays.Length; i++)
        {
            Assert.Same(buffers[i], _buffers.Retain(arrays[i]));
        }

        _buffers.Unregister(buffers[2]);
        _buffers.Unregister(buffers[0]);
        Assert.Null(_buffers.Retain(arrays[0]));
        Assert.Same(buffers[1], _buffers.Retain(arrays[1]));
        Assert.Null(_buffers.Retain(arrays[2]));
        Assert.Equal(1, _buffers.Count);
    }

    [Fact]
    public void Reply_data_includes_values_that_point_into_the_request()
    {
        byte[] request = new byte[8];
        OsdOpReply reply = new(
            default,
            OpStatus.Ok,
            default,
            [
                StepResult.Done,
                new StepResult(OpStatus.Ok)
                {
                    Values = [new("a", request.AsMemory(0, 3)), new("b", request.AsMemory(3, 2))],
                },
                new StepResult(OpStatus.Ok) { Data = request.AsMemory(5) },
            ]
        );
        List<ReadOnlyMemory<byte>> data = [];
        ClientReplySender.CollectReplyBuffers(reply, data);
        Assert.Equal([3, 2, 3], data.Select(static d => d.Length).Where(static length => length > 0));
    }

    [Fact]
    public void An_empty_buffer_is_disposed_immediately()
    {
        var owner = new Owner();
        Assert.Null(_buffers.Register(ReadOnlyMemory<byte>.Empty, owner));
        Assert.Equal(1, owner.Disposed);
    }

    private sealed class Owner : IDisposable
    {
        public int Disposed { get; private set; }

        public void Dispose() => Disposed++;
    }
}
