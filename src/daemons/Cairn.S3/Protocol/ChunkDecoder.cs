using System.Globalization;
using System.Security.Cryptography;
using System.Text;

namespace Cairn.S3.Protocol;

/// <summary>
/// Decodes a body in the aws-chunked encoding. It returns data before the chunk's signature has been verified, so that
/// a chunk of any size needs no buffer. Nothing may be committed until <see cref="Finish"/> has succeeded.
/// </summary>
/// <remarks>
/// Each chunk is a header line with its length and possibly its signature, then the data, and then an empty line. A
/// header with the length 0 ends the data, and everything after it is the trailer.
/// </remarks>
/// <param name="signer">Null if the chunks are not signed.</param>
/// <param name="trailer">The name of the trailing header, if one was announced.</param>
internal sealed class ChunkDecoder(ChunkSigner? signer, string? trailer) : IDisposable
{
    private const string SignatureField = ";chunk-signature=";
    private const string TrailerSignature = "x-amz-trailer-signature";
    private const int MaxTextLength = 1024;

    private readonly IncrementalHash? _hash = signer is null
        ? null
        : IncrementalHash.CreateHash(HashAlgorithmName.SHA256);

    /// <summary>The part of the current line, or of the trailer, that has been received.</summary>
    private readonly StringBuilder _text = new();

    private State _state;
    private long _remainingInChunk;
    private string _signature = "";

    private enum State
    {
        Header,
        Data,
        EndOfData,
        Trailer,
    }

    /// <summary>Decodes until the input is used up or the output is full.</summary>
    public (int Consumed, int Written) Decode(ReadOnlySpan<byte> input, Span<byte> output)
    {
        int consumed = 0;
        int written = 0;
        while (consumed < input.Length)
        {
            if (_state != State.Data)
            {
                // Everything between the chunks' data is text, which produces no output.
                AcceptText((char)input[consumed]);
                consumed++;
                continue;
            }

            if (written == output.Length)
            {
                break;
            }

            int length = CopyData(input[consumed..], output[written..]);
            consumed += length;
            written += length;
        }

        return (consumed, written);
    }

    /// <summary>Checks the end of the body.</summary>
    /// <returns>The value of the trailing header, or null if none was announced.</returns>
    public string? Finish()
    {
        Require(_state == State.Trailer, IncompleteBody, "The body ends before its last chunk.");

        TrailerField[] fields = ParseTrailer(_text.ToString());
        Require(
            fields.Select(static field => field.Name).SequenceEqual(GetExpectedTrailerNames()),
            MalformedTrailerError,
            "The trailer is not the one that x-amz-trailer announced."
        );
        if (trailer is null)
        {
            return null;
        }

        string value = fields[0].Value;
        signer?.VerifyTrailer($"{trailer}:{value}\n", signature: fields[1].Value);
        return value;
    }

    public void Dispose() => _hash?.Dispose();

    private static TrailerField[] ParseTrailer(string text)
    {
        // Clients disagree about the line ends, and about empty lines between the fields.
        string[] lines = text.Split('\n', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries);
        return Array.ConvertAll(lines, ParseTrailerField);
    }

    /// <summary>Parses NAME:VALUE. A line without a colon gets an empty name, which is never expected.</summary>
    private static TrailerField ParseTrailerField(string line)
    {
        string[] parts = line.Split(':', 2, StringSplitOptions.TrimEntries);
        return parts.Length == 2 ? new TrailerField(parts[0].ToLowerInvariant(), parts[1]) : new TrailerField("", "");
    }

    /// <summary>Parses a hexadecimal length, which must not be negative.</summary>
    private static bool TryParseChunkLength(string text, out long length)
    {
        bool isNumber = long.TryParse(text, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out length);
        return isNumber && length >= 0;
    }

    private string[] GetExpectedTrailerNames()
    {
        if (trailer is null)
        {
            return [];
        }

        return signer is null ? [trailer] : [trailer, TrailerSignature];
    }

    /// <summary>Copies as much of the current chunk as is available and fits.</summary>
    /// <returns>The number of bytes that were copied.</returns>
    private int CopyData(ReadOnlySpan<byte> input, Span<byte> output)
    {
        int available = Math.Min(input.Length, output.Length);
        int length = (int)Math.Min(_remainingInChunk, available);
        ReadOnlySpan<byte> data = input[..length];
        data.CopyTo(output);
        _hash?.AppendData(data);

        _remainingInChunk -= length;
        if (_remainingInChunk == 0)
        {
            _state = State.EndOfData;
        }

        return length;
    }

    /// <summary>Accepts one character of a chunk header, of the line end after the data, or of the trailer.</summary>
    private void AcceptText(char character)
    {
        _text.Append(character);
        Require(_text.Length <= MaxTextLength, InvalidRequest, "A chunk header or the trailer is too long.");

        // A line is parsed when it is complete. The trailer is parsed only at the end of the body.
        if (_state == State.Trailer || character != '\n')
        {
            return;
        }

        string line = _text.ToString();
        if (_state == State.Header)
        {
            AcceptHeader(line);
        }
        else
        {
            AcceptEndOfData(line);
        }

        _text.Clear();
    }

    /// <summary>
    /// Parses the line that starts a chunk, which is LENGTH-IN-HEX[;chunk-signature=SIGNATURE], and enters the next
    /// state.
    /// </summary>
    private void AcceptHeader(string line)
    {
        string[] fields = line.EndsWith("\r\n", StringComparison.Ordinal) ? line[..^2].Split(SignatureField) : [];
        int expectedFields = signer is null ? 1 : 2;
        bool isValid = fields.Length == expectedFields && TryParseChunkLength(fields[0], out _remainingInChunk);
        Require(isValid, InvalidRequest, "A chunk header is invalid.");

        _signature = fields[^1];
        if (_remainingInChunk > 0)
        {
            _state = State.Data;
            return;
        }

        // The last chunk has no data, but it has a signature like the others.
        _state = State.Trailer;
        VerifyChunk();
    }

    private void AcceptEndOfData(string line)
    {
        Require(line == "\r\n", IncompleteBody, "A chunk is longer than its header says.");
        _state = State.Header;
        VerifyChunk();
    }

    private void VerifyChunk() => signer?.VerifyChunk(_hash!.GetHashAndReset(), _signature);

    private readonly record struct TrailerField(string Name, string Value);
}
