using Cairn.Messaging.DataPlane;

namespace Cairn.Client;

/// <summary>
/// Data that was read, in a pooled buffer. The caller owns the buffer and must dispose it after using the data.
/// </summary>
public sealed class ReadBuffer : IDisposable
{
    /// <summary>
    /// The owner of the data, or null after disposal. For data that is not pooled, it is a placeholder.
    /// </summary>
    private IDisposable? _payload;

    private readonly ReadOnlyMemory<byte> _data;

    /// <summary>Wraps data that is not pooled. Intended for tests of applications.</summary>
    /// <param name="data">The data.</param>
    public ReadBuffer(ReadOnlyMemory<byte> data)
    {
        _payload = Stream.Null;
        _data = data;
    }

    internal ReadBuffer(PooledBuffer payload, ReadOnlyMemory<byte> data)
    {
        _payload = payload;
        _data = data;
    }

    /// <summary>The data. It is valid until this buffer is disposed.</summary>
    public ReadOnlyMemory<byte> Memory
    {
        get
        {
            if (_payload is null)
            {
                throw new ObjectDisposedException(nameof(ReadBuffer));
            }

            return _data;
        }
    }

    /// <inheritdoc/>
    public void Dispose() => Interlocked.Exchange(ref _payload, null)?.Dispose();
}
