using System.Buffers;
using System.Net.Security;
using System.Runtime.CompilerServices;
using Cairn.Common;
using Cairn.Messaging.DataPlane.Loops;

namespace Cairn.Messaging.DataPlane.Transport;

/// <summary>A byte channel over TLS. It runs on the event loop of the channel beneath it, which it owns.</summary>
/// <remarks>
/// <see cref="SslStream"/> reads and writes one record of 16 KiB at a time. The records are buffered here, so that one
/// system call carries many of them.
/// </remarks>
internal sealed class TlsChannel : IByteChannel
{
    /// <summary>
    /// Plaintext is encrypted in chunks of this size, so that the records are still in the L2 cache when they are sent.
    /// </summary>
    private const int ChunkBytes = 224 << 10;

    private readonly IByteChannel _plain;
    private readonly RecordStream _records;

    public TlsChannel(IByteChannel plain)
    {
        _plain = plain;
        _records = new RecordStream(plain);
        Tls = new SslStream(_records);
    }

    /// <summary>The TLS session, which the caller must authenticate before it uses the channel.</summary>
    public SslStream Tls { get; }

    public bool HasHungUp => _plain.HasHungUp;

    public ValueTask<int> ReceiveAsync(Memory<byte> buffer, CancellationToken cancellationToken) =>
        Tls.ReadAsync(buffer, cancellationToken);

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder))]
    public async ValueTask SendAsync(ReadOnlyMemory<byte> bytes, CancellationToken cancellationToken)
    {
        await EncryptAsync(bytes).ConfigureAwait(false);
        await _records.SendPendingAsync().ConfigureAwait(false);
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder))]
    public async ValueTask SendAsync(List<ArraySegment<byte>> parts, CancellationToken cancellationToken)
    {
        foreach (ArraySegment<byte> part in parts)
        {
            await EncryptAsync(part).ConfigureAwait(false);
        }

        await _records.SendPendingAsync().ConfigureAwait(false);
    }

    public void MarkEstablished() => _plain.MarkEstablished();

    public void MoveToEventLoop(EventLoop loop) => _plain.MoveToEventLoop(loop);

    public void Abort() => _plain.Abort();

    public void Dispose()
    {
        _plain.Dispose();
        Tls.Dispose();
    }

    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder))]
    private async ValueTask EncryptAsync(ReadOnlyMemory<byte> bytes)
    {
        while (!bytes.IsEmpty)
        {
            if (_records.PendingBytes >= ChunkBytes)
            {
                await _records.SendPendingAsync().ConfigureAwait(false);
            }

            int length = Math.Min(bytes.Length, ChunkBytes - _records.PendingBytes);
            Tls.Write(bytes.Span[..length]);
            bytes = bytes[length..];
        }
    }

    /// <summary>
    /// The stream of ciphertext beneath the <see cref="SslStream"/>. Synchronous writes are buffered until
    /// <see cref="SendPendingAsync"/>. Asynchronous ones, which the TLS handshake makes, are sent immediately.
    /// </summary>
    private sealed class RecordStream(IByteChannel plain) : Stream
    {
        private const int MinReceiveBytes = 8 << 10;
        private const int MaxReceiveBytes = 128 << 10;

        /// <summary>A chunk with the overhead of its records.</summary>
        private const int SendBytes = 256 << 10;

        /// <summary>The receive buffer is sized at this multiple of the previous receive.</summary>
        private const int ReceiveHeadroomFactor = 4;

        /// <summary>
        /// The receive buffer is replaced if it is at least this many times larger than it should be.
        /// </summary>
        private const int ShrinkFactor = 8;

        private byte[] _input = [];
        private int _start;
        private int _end;
        private byte[]? _output;

        public int PendingBytes { get; private set; }

        public override bool CanRead => true;

        public override bool CanWrite => true;

        public override bool CanSeek => false;

        public override long Length => throw new NotSupportedException();

        public override long Position
        {
            get => throw new NotSupportedException();
            set => throw new NotSupportedException();
        }

        [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder))]
        public async ValueTask SendPendingAsync()
        {
            byte[]? output = _output;
            int length = PendingBytes;
            _output = null;
            PendingBytes = 0;

            if (output is not null)
            {
                await plain.SendAsync(output.AsMemory(0, length), CancellationToken.None).ConfigureAwait(false);
                BufferRelease.ReturnToSharedPool(output, length);
            }
        }

        public override void Write(ReadOnlySpan<byte> buffer)
        {
            _output ??= ArrayPool<byte>.Shared.Rent(SendBytes);

            // OpenSSL prepends its replies to key updates, of which a hostile peer can request any number.
            if (!buffer.TryCopyTo(_output.AsSpan(PendingBytes)))
            {
                throw new IOException("the peer has requested too many TLS key updates");
            }

            PendingBytes += buffer.Length;
        }

        public override void Write(byte[] buffer, int offset, int count) => Write(buffer.AsSpan(offset, count));

        public override ValueTask WriteAsync(
            ReadOnlyMemory<byte> buffer,
            CancellationToken cancellationToken = default
        ) => plain.SendAsync(buffer, cancellationToken);

        public override ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default)
        {
            if (_start >= _end)
            {
                return ReceiveAsync(buffer, cancellationToken);
            }

            int length = Take(buffer.Span);
            return ValueTask.FromResult(length);
        }

        public override Task FlushAsync(CancellationToken cancellationToken) => Task.CompletedTask;

        public override void Flush()
        {
            // The channel sends the records once it has encrypted a batch.
        }

        public override int Read(byte[] buffer, int offset, int count) => throw new NotSupportedException();

        public override long Seek(long offset, SeekOrigin origin) => throw new NotSupportedException();

        public override void SetLength(long value) => throw new NotSupportedException();

        [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
        private async ValueTask<int> ReceiveAsync(Memory<byte> buffer, CancellationToken cancellationToken)
        {
            // The buffer follows the size of the previous receive, so that a connection that only carries pings holds
            // little memory.
            int size = Math.Clamp(_end * ReceiveHeadroomFactor, MinReceiveBytes, MaxReceiveBytes);
            if (size > _input.Length || size <= _input.Length / ShrinkFactor)
            {
                BufferRelease.ReturnToSharedPool(_input);
                _input = ArrayPool<byte>.Shared.Rent(size);
            }

            int received = await plain.ReceiveAsync(_input, cancellationToken).ConfigureAwait(false);
            _start = 0;
            _end = received;
            return Take(buffer.Span);
        }

        /// <summary>Moves received bytes into the buffer, and returns their number.</summary>
        private int Take(Span<byte> buffer)
        {
            int length = Math.Min(buffer.Length, _end - _start);
            _input.AsSpan(_start, length).CopyTo(buffer);
            _start += length;
            return length;
        }
    }
}
