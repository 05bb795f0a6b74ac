namespace Cairn.S3.Tests.Protocol;

/// <summary>
/// By default, the AWS SDK for JavaScript puts the checksum of an empty body into each URL that it presigns.
/// </summary>
public sealed class PresignedChecksumTests
{
    private const string Presigned = "X-Amz-Signature=0&X-Amz-Content-Sha256=UNSIGNED-PAYLOAD";
    private const string Announced = "x-amz-sdk-checksum-algorithm=CRC32";
    private const string EmptyCrc = "x-amz-checksum-crc32=AAAAAA%3D%3D";

    [Theory]
    [InlineData($"{Announced}&{EmptyCrc}", "NhCmhg==")]
    [InlineData(
        "x-amz-sdk-checksum-algorithm=SHA1&x-amz-checksum-sha1=2jmj7l5rSw0yVb%2FvlWAYkK%2FYBwk%3D",
        "qvTGHdzF6KLavt4PO0gs2a6pQ00="
    )]
    public void The_placeholder_is_replaced_by_the_checksum_of_the_body(string query, string expected) =>
        Assert.Equal(expected, Upload($"{Presigned}&{query}", []));

    [Theory]
    [InlineData($"{Presigned}&{Announced}&x-amz-checksum-crc32=AAAAAQ%3D%3D")]
    [InlineData($"{Presigned}&{EmptyCrc}")]
    [InlineData($"{Announced}&{EmptyCrc}")]
    public void Any_other_checksum_in_the_query_is_verified(string query) =>
        Assert.Equal(S3Error.BadDigest, Assert.Throws<S3Exception>(() => Upload(query, [])).Error);

    [Fact]
    public void The_same_value_in_a_header_is_verified()
    {
        Dictionary<string, string> headers = new() { ["x-amz-checksum-crc32"] = "AAAAAA==" };
        Assert.Equal(
            S3Error.BadDigest,
            Assert.Throws<S3Exception>(() => Upload($"{Presigned}&{Announced}", headers)).Error
        );
    }

    /// <returns>The checksum that is stored.</returns>
    private static string Upload(string query, Dictionary<string, string> headers)
    {
        S3Request request = new("PUT", $"/b/k?{query}", headers, []);
        request.HoistQuery();
        using PayloadVerifier verifier = new(request, signer: null);
        verifier.Decode("hello"u8, new byte[5]);
        verifier.Finish();
        return verifier.Checksum.Value.ToBase64();
    }
}
