using System.Buffers;
using System.IO.Pipelines;
using Cairn.Buckets.Export;
using Cairn.S3.Limits;
using Microsoft.AspNetCore.WebUtilities;

namespace Cairn.S3.Api;

/// <summary>The decoded body of a request. It ends only after it has been verified.</summary>
internal sealed class VerifiedBody(PipeReader source, PayloadVerifier verifier, RequestMeter meter) : ForwardStream
{
    public PayloadVerifier Verifier => verifier;

    private bool IsVerified => verifier.Md5 is not null;

    /// <summary>Reads decoded data.</summary>
    /// <returns>The number of bytes, which is 0 only after the entire body has been verified.</returns>
    public override async ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default)
    {
        // Input that consists only of chunk headers yields no data, but returning 0 would signal the end of the body.
        int written = 0;
        while (written == 0 && !IsVerified)
        {
            ReadResult read = await source.ReadAsync(cancellationToken);
            ReadOnlySequence<byte> input = read.Buffer;
            long consumed = input.Length;
            try
            {
                written = Decode(ref input, buffer.Span);
                consumed -= input.Length;
            }
            finally
            {
                source.AdvanceTo(input.Start);
            }

            // At the end of the body, the verifier either throws or sets IsVerified, which ends the loop.
            if (read.IsCompleted && input.IsEmpty)
            {
                verifier.Finish();
            }

            await meter.PaceAsync(WorkPrices.OfReceiving(consumed));
        }

        return written;
    }

    protected override void Dispose(bool disposing)
    {
        verifier.Dispose();
        base.Dispose(disposing);
    }

    /// <summary>Decodes until the input is used up or the output is full, and advances the input.</summary>
    /// <returns>The number of bytes that were written.</returns>
    private int Decode(ref ReadOnlySequence<byte> input, Span<byte> output)
    {
        int written = 0;
        while (!input.IsEmpty && written < output.Length)
        {
            ReadOnlySpan<byte> segment = new SequenceReader<byte>(input).UnreadSpan;
            (int consumed, int decoded) = verifier.Decode(segment, output[written..]);
            input = input.Slice(consumed);
            written += decoded;
        }

        return written;
    }
}

/// <summary>
/// The file of a form. It ends only after the rest of the form has been parsed, because a file that contains the boundary
/// would otherwise be cut off without an error.
/// </summary>
internal sealed class FormFileStream(Stream file, MultipartReader form) : ForwardStream
{
    // As in S3, the fields after the file are ignored. A form usually has only its button there.
    private const int MaxLaterFields = 16;
    private const int MaxLaterFieldBytes = 4096;

    public override async ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default)
    {
        try
        {
            int length = await file.ReadAsync(buffer, cancellationToken);
            if (length == 0)
            {
                await SkipLaterFieldsAsync(cancellationToken);
            }

            return length;
        }
        catch (InvalidDataException)
        {
            throw new S3Exception(MalformedPOSTRequest, "What follows the file is not valid multipart/form-data.");
        }
    }

    private async Task SkipLaterFieldsAsync(CancellationToken token)
    {
        form.BodyLengthLimit = MaxLaterFieldBytes;
        for (int count = 0; count <= MaxLaterFields; count++)
        {
            MultipartSection? field = await form.ReadNextSectionAsync(token);
            if (field is null)
            {
                return;
            }

            Require(field.ContentDisposition is not null, MalformedPOSTRequest, "The file contains the boundary.");
        }

        throw new S3Exception(MalformedPOSTRequest, $"Only {MaxLaterFields} fields can follow the file.");
    }
}

/// <summary>The data of a stored object, as the source of a copy. It is hashed as it is read.</summary>
internal sealed class CopyStream(
    IAsyncEnumerator<ReadOnlyMemory<byte>> chunks,
    S3Checksum md5,
    S3Checksum checksum,
    RequestMeter meter
) : ForwardStream
{
    private ReadOnlyMemory<byte> _chunk;

    public override async ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default)
    {
        if (_chunk.IsEmpty)
        {
            bool hasChunk = await chunks.MoveNextAsync();
            if (!hasChunk)
            {
                return 0;
            }

            _chunk = chunks.Current;
            await meter.PaceAsync(WorkPrices.OfCopying(_chunk.Length));
            md5.Append(_chunk.Span);
            checksum.Append(_chunk.Span);
        }

        int length = Math.Min(_chunk.Length, buffer.Length);
        _chunk[..length].CopyTo(buffer);
        _chunk = _chunk[length..];
        return length;
    }
}
