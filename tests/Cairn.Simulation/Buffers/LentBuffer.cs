using System.Buffers;
using Cairn.Common;

namespace Cairn.Simulation.Buffers;

/// <summary>
/// A buffer that a PG borrows. Once it is released, any access fails, so a run need not wait for a client to read the
/// wrong bytes.
/// </summary>
/// <param name="description">What the buffer holds, for the error message.</param>
internal sealed class LentBuffer(byte[] array, string description) : MemoryManager<byte>
{
    private bool _isReleased;

    public void Release()
    {
        _isReleased = true;
        BufferRelease.OnReleased(array);
    }

    public override Span<byte> GetSpan() => GetArray();

    public override MemoryHandle Pin(int elementIndex = 0) => GetArray().AsMemory(elementIndex).Pin();

    public override void Unpin()
    {
        // Pin returned the array's own handle, which unpins itself.
    }

    protected override void Dispose(bool disposing) => Release();

    private byte[] GetArray()
    {
        Invariant.Require(!_isReleased, $"the buffer of {description} was used after its release");
        return array;
    }
}
