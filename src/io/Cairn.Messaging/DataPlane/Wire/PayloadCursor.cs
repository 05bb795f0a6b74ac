namespace Cairn.Messaging.DataPlane.Wire;

/// <summary>
/// Splits a frame's payload into the consecutive parts that its header describes, with no overlap and no remainder.
/// </summary>
internal struct PayloadCursor(ReadOnlyMemory<byte> payload)
{
    private ReadOnlyMemory<byte> _rest = payload;

    public ReadOnlyMemory<byte> Take(int length)
    {
        if (length > _rest.Length)
        {
            throw new FrameFormatException(
                $"the header refers to {length} byte(s) of data, but the payload has only {_rest.Length} left"
            );
        }

        ReadOnlyMemory<byte> taken = _rest[..length];
        _rest = _rest[length..];
        return taken;
    }

    public readonly void RequireEnd()
    {
        if (_rest.Length > 0)
        {
            throw new FrameFormatException(
                $"the payload has {_rest.Length} trailing byte(s) not referenced by the header"
            );
        }
    }
}
