using Cairn.S3.Api;

namespace Cairn.S3.Tests.Api;

public sealed class S3RouterTests
{
    [Theory]
    [InlineData("PUT", "/b/k?tagging", "if-match")]
    [InlineData("PUT", "/b/k", "content-range")]
    [InlineData("PUT", "/b/k", "x-amz-write-offset-bytes")]
    [InlineData("PUT", "/b/k", "x-amz-copy-source-if-match")]
    [InlineData("POST", "/b/k?uploadId=1", "x-amz-object-lock-mode")]
    [InlineData("DELETE", "/b/k?unknown", "host")]
    public void A_write_is_refused_if_a_part_of_it_would_be_ignored(string method, string target, string header)
    {
        S3Router.Route(new S3Request(method, target.Replace("?unknown", ""), [], []));
        Assert.Throws<S3Exception>(() => S3Router.Route(new S3Request(method, target, new() { [header] = "x" }, [])));
    }

    [Fact]
    public void A_signed_parameter_of_version_2_cannot_be_hidden_in_the_value_of_another() =>
        Assert.Equal(
            S3Error.InvalidArgument,
            Assert
                .Throws<S3Exception>(() =>
                    RequestSignature.Parse(
                        new(
                            "GET",
                            "/b/k?AWSAccessKeyId=a&Expires=9&response-content-type=a%26versionId%3Dnull",
                            [],
                            []
                        ),
                        0
                    )
                )
                .Error
        );
}
