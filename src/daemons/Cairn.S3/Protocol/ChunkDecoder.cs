using System.Globalization;
using System.Security.Cryptography;
using System.Text;

namespace Cairn.S3.Protocol;

/// <summary>
/// Decodes a body in the aws-chunked encoding. It returns data before the chunk's signature has been verified, so that
/// a chunk of any size needs no buffer. Nothing may be committed until <see cref="Finish"/> has succeeded.
/// </summary>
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
    private readonly StringBuilder _text = new();
    private State _state;
    private long _remaining;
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
        int consumed = 0,
            written = 0;
        while (consumed < input.Length && (_state != State.Data || written < output.Length))
        {
            if (_state == State.Data)
            {
                ReadOnlySpan<byte> data = input.Slice(
                    consumed,
                    (int)Math.Min(_remaining, Math.Min(input.Length - consumed, output.Length - written))
                );
                data.CopyTo(output[written..]);
                _hash?.AppendData(data);
                (consumed, written, _remaining) = (
                    consumed + data.Length,
                    written + data.Length,
                    _remaining - data.Length
                );
                _state = _remaining == 0 ? State.EndOfData : _state;
                continue;
            }

            Require(
                _text.Append((char)input[consumed++]).Length <= MaxTextLength,
                InvalidRequest,
                "A chunk header or the trailer is too long."
            );
            if (_state != State.Trailer && _text[^1] == '\n')
            {
                AcceptLine(_text.ToString());
                _text.Clear();
            }
        }

        return (consumed, written);
    }

    /// <summary>Checks the end of the body.</summary>
    /// <returns>The value of the trailing header.</returns>
    public string? Finish()
    {
        Require(_state == State.Trailer, IncompleteBody, "The body ends before its last chunk.");

        // Clients disagree about the line ends, and about empty lines between the fields.
        string[][] fields =
        [
            .. _text
                .ToString()
                .Split('\n', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries)
                .Select(static line => line.Split(':', 2, StringSplitOptions.TrimEntries)),
        ];
        string[] expected =
            trailer is null ? []
            : signer is null ? [trailer]
            : [trailer, TrailerSignature];
        Require(
            fields.Select(static field => field.Length == 2 ? field[0].ToLowerInvariant() : "").SequenceEqual(expected),
            MalformedTrailerError,
            "The trailer is not the one that x-amz-trailer announced."
        );
        if (expected.Length == 2)
        {
            signer!.VerifyTrailer($"{trailer}:{fields[0][1]}\n", fields[1][1]);
        }

        return trailer is null ? null : fields[0][1];
    }

    public void Dispose() => _hash?.Dispose();

    private void AcceptLine(string line)
    {
        if (_state == State.Header)
        {
            string[] fields = line.EndsWith("\r\n", StringComparison.Ordinal) ? line[..^2].Split(SignatureField) : [];
            Require(
                fields.Length == (signer is null ? 1 : 2)
                    && long.TryParse(
                        fields[0],
                        NumberStyles.AllowHexSpecifier,
                        CultureInfo.InvariantCulture,
                        out _remaining
                    )
                    && _remaining >= 0,
                InvalidRequest,
                "A chunk header is invalid."
            );
            (_signature, _state) = (fields[^1], _remaining > 0 ? State.Data : State.Trailer);
        }
        else
        {
            Require(line == "\r\n", IncompleteBody, "A chunk is longer than its header says.");
            _state = State.Header;
        }

        if (_state != State.Data)
        {
            signer?.VerifyChunk(_hash!.GetHashAndReset(), _signature);
        }
    }
}
