using System.Text.Json.Nodes;
using Amazon.Runtime;
using Amazon.S3;
using Amazon.S3.Model;
using Cairn.Cluster.Tests.Harness;
using Cairn.Cluster.Tests.Web;
using Microsoft.Playwright;

namespace Cairn.Cluster.Tests.S3;

/// <summary>
/// Uploads from Chromium to URLs that the SDK for JavaScript has presigned with its default settings.
/// </summary>
[Collection(nameof(BrowserIsolation))]
[Soak]
public sealed class BrowserUploadTests(GatewayFixture s3) : IClassFixture<GatewayFixture>
{
    private const string Bucket = "uploads";

    /// <summary>
    /// Returns the ETag that the script can see. The method and the content type each require a preflight.
    /// </summary>
    private const string Put = """
        async ([url, body]) => {
            const response = await fetch(url, { method: "PUT", body, headers: { "Content-Type": "image/png" } });
            return response.ok ? response.headers.get("ETag") : await response.text();
        }
        """;

    private const string Post = """
        async ([json, body]) => {
            const { url, fields } = JSON.parse(json);
            const form = new FormData();
            Object.entries(fields).forEach(([name, value]) => form.append(name, value));
            form.append("file", new File([body], "photo.png"));
            return (await fetch(url, { method: "POST", body: form })).status;
        }
        """;

    [Fact]
    public async Task A_page_of_the_allowed_origin_can_upload_and_no_other_page_can()
    {
        // The pages only have to supply origins that differ from that of the first gateway.
        string allowedOrigin = s3.Gateways[1].GetUrl(isHttps: false);
        string otherOrigin = $"http://{s3.Cluster.Address}:7492";
        using AmazonS3Client client = s3.Gateways[0].Connect(s3.User);
        await client.PutBucketAsync(Bucket);
        JsonNode signed = await PresignAsync(allowedOrigin);
        string objectUrl = (string)signed["objectUrl"]!;

        using IPlaywright playwright = await Playwright.CreateAsync();
        await using IBrowser browser = await ConsoleBrowser.LaunchAsync(playwright);
        IPage page = await browser.NewPageAsync();
        page.SetDefaultTimeout((float)Hang.Limit.TotalMilliseconds);

        await page.GotoAsync($"{allowedOrigin}/_health/live");
        string objectEtag = await PutAsync(page, objectUrl, "object");
        string partEtag = await PutAsync(page, (string)signed["partUrl"]!, "part");
        string[] form = [signed["form"]!.ToJsonString(), "form"];
        Assert.Equal(204, await page.EvaluateAsync<int>(Post, form));

        await page.GotoAsync($"{otherOrigin}/metrics");
        PlaywrightException refusal = await Assert.ThrowsAsync<PlaywrightException>(() =>
            PutAsync(page, objectUrl, "x")
        );
        Assert.Contains("Failed to fetch", refusal.Message);

        await client.CompleteMultipartUploadAsync(
            new()
            {
                BucketName = Bucket,
                Key = "in parts",
                UploadId = (string)signed["uploadId"]!,
                PartETags = [new(1, partEtag)],
            }
        );
        Assert.Equal(objectEtag, (await client.GetObjectMetadataAsync(Bucket, "one piece")).ETag);
        Assert.Equal("object", await ReadAsync(client, "one piece"));
        Assert.Equal("part", await ReadAsync(client, "in parts"));
        Assert.Equal("form", await ReadAsync(client, "from a form"));
    }

    private static Task<string> PutAsync(IPage page, string url, string body)
    {
        string[] arguments = [url, body];
        return page.EvaluateAsync<string>(Put, arguments);
    }

    private static async Task<string> ReadAsync(AmazonS3Client client, string key)
    {
        using GetObjectResponse response = await client.GetObjectAsync(Bucket, key);
        using StreamReader reader = new(response.ResponseStream);
        return await reader.ReadToEndAsync();
    }

    private async Task<JsonNode> PresignAsync(string origin)
    {
        const string Command =
            "cd \"$0\"; until [ -e Cluster.sln ]; do cd ..; done; "
            + "NODE_PATH=artifacts/node/node_modules node docs/samples/s3-presign.js \"$@\"";
        ImmutableCredentials key = await s3.User.GetCredentialsAsync();
        ProcessResult result = await CairnExecutable.RunAsync(
            "/bin/sh",
            ["-c", Command, AppContext.BaseDirectory, Bucket, origin],
            new Dictionary<string, string>
            {
                ["AWS_ACCESS_KEY_ID"] = key.AccessKey,
                ["AWS_SECRET_ACCESS_KEY"] = key.SecretKey,
                ["AWS_REGION"] = "eu-west-1",
                ["AWS_ENDPOINT_URL"] = s3.Gateways[0].GetUrl(isHttps: false),
            }
        );
        return JsonNode.Parse(result.EnsureSuccess().Output)!;
    }
}
