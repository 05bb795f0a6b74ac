using System.Buffers;
using System.IO.Pipelines;
using Cairn.S3.Limits;

namespace Cairn.S3.Api;

/// <summary>Reads the body of a request, either as a verified stream or as a document of limited size.</summary>
internal sealed class S3RequestBody(S3Call call) : IDisposable
{
    /// <summary>
    /// A longer document must be admitted as one of the few requests that may use megabytes of memory.
    /// </summary>
    private const int SmallDocumentBytes = 16 << 10;

    private const int DefaultMaxDocumentBytes = 256 << 10;
    private const int ReadBufferBytes = 4096;

    private static readonly TimeSpan DocumentTimeout = TimeSpan.FromSeconds(30);

    private PipeReader? _prefetchedReader;

    /// <summary>Whether the client has been asked to send a body.</summary>
    public bool IsRead { get; private set; }

    public long BytesReceived { get; set; }

    /// <summary>The body after <see cref="PrefetchAsync"/>, and otherwise null.</summary>
    public PrefetchedBody? Prefetched { get; private set; }

    /// <inheritdoc cref="PayloadVerifier(S3Request, ChunkSigner?, string?, bool)"/>
    public VerifiedBody Open(string? algorithm = null, bool hasChecksum = true)
    {
        PipeReader source = _prefetchedReader ?? call.Http.Request.BodyReader;
        PayloadVerifier verifier = new(call.Request, call.Authenticator.Signer, algorithm, hasChecksum);
        return new VerifiedBody(source, verifier, call.Meter);
    }

    /// <summary>Records that the client has been asked to send the body.</summary>
    public void MarkRead() => IsRead = call.Http.Request.ContentLength != 0;

    /// <summary>Waits until the body has ended, or its first <see cref="PrefetchedBody.MaxBytes"/> have arrived.</summary>
    public async Task PrefetchAsync()
    {
        MarkRead();

        // A buffer that is longer than the body shows that the body has ended.
        long length = Math.Min(call.Http.Request.ContentLength ?? long.MaxValue, PrefetchedBody.MaxBytes - 1);
        IMemoryOwner<byte> memory = call.Meter.RentIdleMemory((int)length + 1);
        Prefetched = new PrefetchedBody(call.Http.Request.Body, memory);
        _prefetchedReader = PipeReader.Create(Prefetched);

        using CancellationTokenSource deadline = new(DocumentTimeout, call.Gateway.Time);
        try
        {
            await Prefetched.FillAsync(deadline.Token);
        }
        catch (OperationCanceledException) when (deadline.IsCancellationRequested)
        {
            throw new S3Exception(RequestTimeout, "The body was not received in time.");
        }
    }

    /// <summary>Reads and verifies the entire body, and then checks that the request is still authorized.</summary>
    /// <param name="hasChecksum">False if a checksum in the headers is not that of the body.</param>
    public async Task<byte[]> ReadDocumentAsync(int maxBytes = DefaultMaxDocumentBytes, bool hasChecksum = true)
    {
        using VerifiedBody body = Open(algorithm: null, hasChecksum);
        using MemoryStream document = new();
        byte[] buffer = new byte[ReadBufferBytes];

        // The connection of a client that waits for "100 Continue" is reused only if it was asked for its body.
        MarkRead();

        // Only a few requests may hold a large document at once, so a slow client must not take hours to send one.
        using CancellationTokenSource deadline = new(DocumentTimeout, call.Gateway.Time);
        try
        {
            while (true)
            {
                int length = await body.ReadAsync(buffer, deadline.Token);
                if (length == 0)
                {
                    break;
                }

                // This enforces maxBytes, and waits for a memory reservation once the document is large.
                await MakeRoomAsync(document, length, maxBytes);
                document.Write(buffer, 0, length);
            }
        }
        catch (OperationCanceledException) when (deadline.IsCancellationRequested)
        {
            throw new S3Exception(RequestTimeout, "The document was not received in time.");
        }

        await call.Meter.PaceAsync(new Work(WorkPrices.OfText(document.Length)));

        // The caller's rights may have been revoked while the body was being received.
        await S3Authorizer.RevalidateAsync(call, document.Length);
        return document.Length == document.Capacity ? document.GetBuffer() : document.ToArray();
    }

    public async Task<XElement> ReadXmlAsync(string root, int maxBytes = DefaultMaxDocumentBytes)
    {
        byte[] document = await ReadDocumentAsync(maxBytes);
        return ParseXml(document, root);
    }

    /// <summary>Releases the prefetched bytes. Completing their reader disposes of its stream.</summary>
    public void Dispose() => _prefetchedReader?.Complete();

    /// <summary>Counts received bytes, refuses a document that is too long, and reserves memory for it.</summary>
    private async Task MakeRoomAsync(MemoryStream document, int length, int maxBytes)
    {
        BytesReceived += length;
        Require(BytesReceived <= maxBytes, MaxMessageLengthExceeded, $"The document is longer than {maxBytes} bytes.");

        // A long document needs a memory reservation. Only the first call waits for one.
        if (BytesReceived > SmallDocumentBytes && Prefetched is null)
        {
            long? announcedBytes = call.Http.Request.ContentLength;
            await call.ReserveMemoryAsync(Math.Min(announcedBytes ?? maxBytes, maxBytes));

            // Growing in steps, and a copy of the exact length, would take three times the memory.
            if (announcedBytes > document.Capacity && announcedBytes <= maxBytes)
            {
                document.Capacity = (int)announcedBytes;
            }
        }
    }
}
