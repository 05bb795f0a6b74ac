using System.Text;
using Cairn.Buckets;
using Cairn.Fuzz.Inputs;
using Cairn.S3.Api;
using Cairn.S3.Config;
using Cairn.S3.Protocol;
using Cairn.S3.Sessions;

namespace Cairn.Fuzz.Targets;

/// <summary>
/// An S3 request: its target, its signature, its other headers, the policy of a form, and its chunked body. No
/// signature is valid without the secret key, a range lies within its object, and a body is decoded alike however it is
/// split.
/// </summary>
/// <remarks>
/// The input is a text with the request line and one header per line, which the body follows. Each parser runs even if
/// an earlier one has refused the request, because a client with a key can sign any request.
/// </remarks>
internal sealed class S3RequestTarget : FuzzTarget
{
    private const long NowMs = 1_369_353_600_000;
    private const string Time = "20130524T000000Z";
    private const string Credential = "KEY/20130524/us-east-1/s3/aws4_request";
    private const long ObjectBytes = 1000;

    private static readonly string[] Domains = ["s3.example.com"];

    public override string Name => "s3-requests";

    public override string[] KeywordNamespaces => ["Cairn.S3.Protocol"];

    public override IEnumerable<byte[]> CreateSeeds()
    {
        yield return CreateSeed(
            $"""
            GET /key%20a?versionId=null
            host:bucket.s3.example.com
            range:bytes=0-9
            if-modified-since:Fri, 24 May 2013 00:00:00 GMT
            x-amz-content-sha256:UNSIGNED-PAYLOAD
            x-amz-date:{Time}
            authorization:AWS4-HMAC-SHA256 Credential={Credential},SignedHeaders=host;x-amz-content-sha256;x-amz-date,Signature=0
            """
        );
        yield return CreateSeed(
            $"GET /bucket/key?X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential={Credential}&X-Amz-Date={Time}"
                + "&X-Amz-Expires=86400&X-Amz-SignedHeaders=host&X-Amz-Signature=0\nhost:s3.example.com"
        );
        yield return CreateSeed("GET /bucket?acl&AWSAccessKeyId=KEY&Expires=1369353900&Signature=0\nrange:bytes=-5");
        yield return CreateSeed(
            """
            PUT /bucket/key
            date:Fri, 24 May 2013 00:00:00 +0000
            authorization:AWS KEY:0
            content-md5:1B2M2Y8AsgTpgAmY7PhCfg==
            x-amz-checksum-crc32:AAAAAA==
            x-amz-grant-read:id="bob", uri="http://acs.amazonaws.com/groups/global/AllUsers"
            x-amz-tagging:a=b&c=%41
            """
        );
        yield return CreateSeed(
            """
            PUT /bucket/key?partNumber=1&uploadId=a
            x-amz-acl:public-read
            x-amz-content-sha256:STREAMING-UNSIGNED-PAYLOAD-TRAILER
            x-amz-decoded-content-length:9
            x-amz-trailer:x-amz-checksum-crc32
            """,
            body: "4\r\n1234\r\n5\r\n56789\r\n0\r\nx-amz-checksum-crc32:y/Q5Jg==\r\n\r\n"
        );
        yield return CreateSeed(
            "PUT /bucket/key\nx-amz-content-sha256:STREAMING-AWS4-HMAC-SHA256-PAYLOAD\nx-amz-decoded-content-length:1",
            CreateSignedChunks("a", "")
        );
        yield return CreateSeed(
            $"POST /bucket\nkey:ab\nx-amz-algorithm:AWS4-HMAC-SHA256\nx-amz-credential:{Credential}\nx-amz-date:{Time}\nx-amz-signature:0",
            """
            {"expiration":"2030-01-01T00:00:00.000Z","conditions":[["starts-with","$key","a"],["content-length-range",1,9],
            {"x-amz-algorithm":"AWS4-HMAC-SHA256"},["starts-with","$x-amz-credential",""],["eq","$x-amz-date","20130524T000000Z"]]}
            """
        );
        yield return CreateSeed(
            $"""
            POST /?Action=CreateRole
            x-amz-date:{Time}
            authorization:AWS4-HMAC-SHA256 Credential=KEY/20130524//iam/aws4_request,SignedHeaders=x-amz-date,Signature=0
            """,
            body: "Tags.member.1.Key=a&Tags.member.1.Value=&TagKeys.member.1=%41&MaxItems=9"
        );
        yield return CreateSeed(
            "POST /",
            "Action=A&WebIdentityToken=eyJhbGciOiJSUzI1NiJ9.eyJpc3MiOiJhIiwiYiI6eyJjIjpbMV19fQ.AA"
        );
    }

    protected override bool Parse(InputReader input)
    {
        S3Request? request = ParseHead(input.ReadText());
        if (request is null)
        {
            return false;
        }

        byte[] body = input.ReadRest();
        if (QueryRequest.Matches(request))
        {
            return IsAccepted(() => CheckQuery(request, body));
        }
        bool[] results =
        [
            IsAccepted(() => RequireUnsigned(RequestSignature.Parse(request, NowMs))),
            IsAccepted(() => CheckForm(request, body)),
            IsAccepted(request.HoistQuery),
            IsAccepted(() => S3Router.Route(request)),
            IsAccepted(() => S3Router.CheckHeaders(request)),
            IsAccepted(() => Preconditions.Parse(request)),
            IsAccepted(() => CheckRange(request["range"])),
            IsAccepted(() => TagSet.FromHeader(request["x-amz-tagging"])),
            IsAccepted(() => AccessControlList.FromHeaders(request, "owner", "owner")),
        ];

        string? decoded = DecodeBody(request, body, bytesPerRead: 1 << 12);
        Require(decoded == DecodeBody(request, body, bytesPerRead: 7), "the body depends on how it is split");
        return decoded is not null && !results.Contains(false);
    }

    private static byte[] CreateSeed(string head, string body = "") =>
        new InputWriter().AddText(head).AddRest(Encoding.UTF8.GetBytes(body)).ToArray();

    /// <summary>Signs chunks for a <see cref="ChunkSigner"/> whose key, scope and first signature are empty.</summary>
    private static string CreateSignedChunks(params string[] chunks)
    {
        StringBuilder body = new();
        string signature = "";
        foreach (string chunk in chunks)
        {
            string hashes = $"{SignatureV4.Hash("")}\n{SignatureV4.Hash(chunk)}";
            signature = SignatureV4.Sign(key: [], $"{SignatureV4.Algorithm}-PAYLOAD\n\n{signature}\n{hashes}");
            body.Append($"{chunk.Length:x};chunk-signature={signature}\r\n{chunk}\r\n");
        }

        return body.ToString();
    }

    private static S3Request? ParseHead(string head)
    {
        string[] lines = head.Split('\n');
        string[] requestLine = lines[0].Split(' ', 2);
        Dictionary<string, string> headers = [];
        foreach (string line in lines[1..])
        {
            string[] field = line.Split(':', 2);
            headers[field[0].ToLowerInvariant()] = field[^1].Trim(' ', '\t');
        }

        try
        {
            return new S3Request(method: requestLine[0], target: requestLine[^1], headers, Domains);
        }
        catch (S3Exception)
        {
            return null;
        }
    }

    private static bool IsAccepted(Action parse)
    {
        try
        {
            parse();
            return true;
        }
        catch (S3Exception)
        {
            return false;
        }
    }

    private static void RequireUnsigned(RequestSignature? signature)
    {
        if (signature is not null)
        {
            SigningSecret secret = new("a secret that no input has been signed with");
            bool isValid = IsAccepted(() => signature.Verify(secret));
            Require(!isValid, "a signature is valid without the secret key");
        }
    }

    /// <summary>Treats the headers of a POST as the fields of a form, and its body as the form's policy.</summary>
    private static void CheckForm(S3Request request, byte[] policy)
    {
        if (request.Method != "POST")
        {
            return;
        }

        Dictionary<string, string> fields = new(request.Headers) { ["policy"] = Convert.ToBase64String(policy) };
        RequireUnsigned(PostPolicy.GetSignature(fields));
        PostPolicy.Check(fields, NowMs);
    }

    /// <summary>
    /// Parses a request for IAM or STS, which is either signed or has the token of an identity provider.
    /// </summary>
    private static void CheckQuery(S3Request request, byte[] body)
    {
        QueryRequest query = new(request, body);
        query.AllowOnly(["Tags", "TagKeys", "MaxItems", "WebIdentityToken"]);
        query.GetTags();
        query.GetList("TagKeys");
        query.FindNumber("MaxItems", min: 1, max: 1000);

        string? token = query.Find("WebIdentityToken");
        if (token is null)
        {
            RequireUnsigned(query.ParseSignature("iam", NowMs));
        }
        else
        {
            WebIdentityToken.Parse(token);
        }
    }

    private static void CheckRange(string? header)
    {
        (long offset, long length) = Preconditions.ParseRange(header, ObjectBytes) ?? (0, ObjectBytes);
        Require(offset >= 0 && length > 0 && length <= ObjectBytes - offset, "the range is outside of the object");
    }

    /// <returns>The data in hexadecimal, or null if the body is refused.</returns>
    private static string? DecodeBody(S3Request request, byte[] body, int bytesPerRead)
    {
        try
        {
            using PayloadVerifier verifier = new(request, new ChunkSigner(key: [], timeAndScope: "", seed: ""));
            StringBuilder decoded = new();
            byte[] output = new byte[bytesPerRead];
            ReadOnlySpan<byte> rest = body;
            while (!rest.IsEmpty)
            {
                (int consumed, int written) = verifier.Decode(rest[..Math.Min(bytesPerRead, rest.Length)], output);
                Require(consumed > 0, "the decoder makes no progress");
                decoded.Append(Convert.ToHexString(output, 0, written));
                rest = rest[consumed..];
            }

            verifier.Finish();
            return decoded.ToString();
        }
        catch (S3Exception)
        {
            return null;
        }
    }
}
