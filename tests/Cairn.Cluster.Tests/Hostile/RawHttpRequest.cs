using System.Security.Cryptography;
using System.Text;
using Amazon.Runtime;

namespace Cairn.Cluster.Tests.Hostile;

/// <summary>The bytes of an S3 request, which can be sent any number of times within 15 minutes.</summary>
internal sealed record RawHttpRequest(byte[] Head, ReadOnlyMemory<byte> Body)
{
    /// <param name="user">Null for an anonymous request. Otherwise it gets a signature of version 2.</param>
    /// <param name="target">The path, and at most one parameter, which must be a subresource.</param>
    /// <param name="header">One further header, such as "x-amz-copy-source:a/b", without a space.</param>
    public static RawHttpRequest Create(
        ImmutableCredentials? user,
        string method,
        string target,
        ReadOnlyMemory<byte> body = default,
        string? header = null
    )
    {
        string date = $"{TimeProvider.System.GetUtcNow():R}";
        List<string> lines =
        [
            $"{method} {target} HTTP/1.1",
            "Host: gateway",
            $"Date: {date}",
            $"Content-Length: {body.Length}",
        ];
        if (header is not null)
        {
            lines.Add(header);
        }

        if (user is not null)
        {
            string signedHeader = header?.StartsWith("x-amz-", StringComparison.Ordinal) == true ? $"{header}\n" : "";
            byte[] text = Encoding.ASCII.GetBytes($"{method}\n\n\n{date}\n{signedHeader}{target}");
            byte[] signature = CryptographicOperations.HmacData(
                HashAlgorithmName.SHA1,
                Encoding.ASCII.GetBytes(user.SecretKey),
                text
            );
            lines.Add($"Authorization: AWS {user.AccessKey}:{Convert.ToBase64String(signature)}");
        }

        return new RawHttpRequest(Encoding.ASCII.GetBytes(string.Join("\r\n", lines) + "\r\n\r\n"), body);
    }
}
