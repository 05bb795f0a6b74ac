using System.Text;
using CsCheck;

namespace Cairn.S3.Tests.Protocol;

/// <remarks>Source of the requests: the examples in the Amazon S3 API Reference, "Authenticating Requests".</remarks>
public sealed class SignatureTests
{
    private const string Secret = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY";
    private const string Credential = "AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request";
    private const long NowMs = 1369353600_000;

    private const string Get =
        $"""
            GET /test.txt
            host:examplebucket.s3.amazonaws.com
            range:bytes=0-9
            x-amz-content-sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855
            x-amz-date:20130524T000000Z
            authorization:AWS4-HMAC-SHA256 Credential={Credential},SignedHeaders=host;range;x-amz-content-sha256;x-amz-date,
            """ + "Signature=f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41";

    private const string Presigned =
        $"GET /test.txt?X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential={Credential}"
        + "&X-Amz-Date=20130524T000000Z&X-Amz-Expires=86400&X-Amz-SignedHeaders=host"
        + "&X-Amz-Signature=aeeed9bbccd4d02ee5c0109b86d86835f995330da4c265957d157751f604d404\nhost:examplebucket.s3.amazonaws.com";

    private const string Chunked =
        $"""
            PUT /examplebucket/chunkObject.txt
            content-encoding:aws-chunked
            content-length:66824
            host:s3.amazonaws.com
            x-amz-content-sha256:STREAMING-AWS4-HMAC-SHA256-PAYLOAD
            x-amz-date:20130524T000000Z
            x-amz-decoded-content-length:66560
            x-amz-storage-class:REDUCED_REDUNDANCY
            authorization:AWS4-HMAC-SHA256 Credential={Credential},SignedHeaders=content-encoding;content-length;host;x-amz-content-sha256;
            """
        + "x-amz-date;x-amz-decoded-content-length;x-amz-storage-class,"
        + "Signature=4f232c4386841ef735655705268965c44a0e4690baa4adea153f7db9fa80a0a9";

    private static readonly string ChunkedBody =
        $"10000;chunk-signature=ad80c730a21e5b8d04586a2213dd63b9a0e99e0e2307b0ade35a65485a288648\r\n{new string('a', 65536)}\r\n"
        + $"400;chunk-signature=0055627c9e194cb4542bae2aa5492e3c1575bbb81b612b7d234b86a503ef5497\r\n{new string('a', 1024)}\r\n"
        + "0;chunk-signature=b6c6ea8a5354eaf15b3cb7646744f4275b71ea724fed81ceb9323e279d449df9\r\n\r\n";

    [Theory]
    [InlineData(Get)]
    [InlineData(Presigned)]
    public void The_documented_requests_are_accepted(string request) => Assert.NotNull(Verify(request, NowMs).Signer);

    [Theory]
    [InlineData(Get, 16 * 60_000, S3Error.RequestTimeTooSkewed)]
    [InlineData(Get, -16 * 60_000, S3Error.RequestTimeTooSkewed)]
    [InlineData(Presigned, 86_400_000, S3Error.AccessDenied)]
    [InlineData(Presigned + "\nx-amz-copy-source:secret/key", 0, S3Error.AccessDenied)]
    [InlineData(Get + "\nx-amz-acl:public-read", 0, S3Error.AccessDenied)]
    public void A_request_at_another_time_or_with_an_unsigned_header_is_refused(
        string request,
        long laterMs,
        S3Error error
    ) => Assert.Equal(error, Assert.Throws<S3Exception>(() => Verify(request, NowMs + laterMs)).Error);

    [Fact]
    public void A_chunked_body_is_decoded_however_it_is_split() =>
        Gen.Select(Gen.Int[1, 70_000], Gen.Int[1, 70_000])
            .Sample(
                (input, output) => Assert.Equal(new string('a', 66560), Decode(ChunkedBody, input, output)),
                iter: 30
            );

    [Fact]
    public void No_change_to_a_request_makes_it_mean_something_else() =>
        Mutations
            .Pick(Get, Presigned)
            .SelectMany(static original => Mutations.Of(original).Select(changed => (original, changed)))
            .Sample(
                static pair =>
                    Mutations.RunUnlessRefused(() =>
                    {
                        if (Verify(pair.changed, NowMs) is ({ } changed, not null))
                        {
                            S3Request original = Verify(pair.original, NowMs).Request;
                            Assert.Equal(
                                (original.Method, original.Bucket, original.Key),
                                (changed.Method, changed.Bucket, changed.Key)
                            );
                            Assert.Equal(original.Query, changed.Query);
                        }
                    }),
                iter: 5_000
            );

    [Fact]
    public void No_change_to_a_chunked_body_yields_other_data() =>
        Mutations
            .Of(ChunkedBody, edge: 200)
            .Sample(
                static body =>
                    Mutations.RunUnlessRefused(() => Assert.Equal(new string('a', 66560), Decode(body, 4096, 65536))),
                iter: 1_000
            );

    [Fact]
    public void A_secret_derives_a_new_key_whenever_the_scope_changes()
    {
        SigningSecret secret = new(Secret);
        foreach (string start in (string[])["20130524/a/s3", "20130524/a/s3", "20130524/a/iam", "20130525/a/iam"])
        {
            string scope = $"{start}/aws4_request";
            Assert.Equal(new SigningSecret(Secret).GetSigningKey(scope), secret.GetSigningKey(scope));
        }
    }

    private static (S3Request Request, ChunkSigner? Signer) Verify(string text, long nowMs)
    {
        string[] lines = text.Split('\n');
        string[] first = lines[0].Split(' ', 2);
        Dictionary<string, string> headers = [];

        // White space around a value is not part of it (RFC 9110, section 5.5), and Kestrel removes it.
        foreach (string line in lines[1..])
        {
            string[] field = line.Split(':', 2);
            headers[field[0]] = field[^1].Trim(' ', '\t');
        }

        S3Request request = new(first[0], first[^1], headers, ["s3.amazonaws.com"]);
        return (request, RequestSignature.Parse(request, nowMs)?.Verify(new SigningSecret(Secret)));
    }

    private static string Decode(string body, int inputBytes, int outputBytes)
    {
        (S3Request request, ChunkSigner? signer) = Verify(Chunked, NowMs);
        using PayloadVerifier verifier = new(request, signer);
        StringBuilder decoded = new();
        byte[] output = new byte[outputBytes];
        for (ReadOnlySpan<byte> rest = Encoding.Latin1.GetBytes(body); !rest.IsEmpty; )
        {
            (int consumed, int written) = verifier.Decode(rest[..Math.Min(inputBytes, rest.Length)], output);
            decoded.Append(Encoding.Latin1.GetString(output, 0, written));
            rest = rest[consumed..];
        }

        verifier.Finish();
        return decoded.ToString();
    }
}
