using System.Net;
using System.Net.Http.Json;
using System.Text.Json.Nodes;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Web.Tests;

/// <summary>A reply of the console's JSON API.</summary>
internal sealed record ApiReply(HttpStatusCode Status, JsonNode Body, HttpResponseMessage Response)
{
    /// <summary>Asserts the status and that the body contains the text, and returns the body.</summary>
    public JsonNode Expect(HttpStatusCode status, string text = "")
    {
        Assert.True(
            Status == status && $"{Body}".Contains(text),
            $"{Response.RequestMessage!.RequestUri}: {Status} {Body}"
        );
        return Body;
    }
}

/// <summary>A client of the JSON API, with its own cookies. Cairn.Cluster.Tests compiles this file too.</summary>
internal sealed class ApiClient(string url) : IDisposable
{
    public HttpClient Http { get; } =
        new(
            new SocketsHttpHandler
            {
                UseProxy = false,
                SslOptions = { RemoteCertificateValidationCallback = (_, _, _, _) => true },
            }
        )
        {
            BaseAddress = new($"{url}/api/"),
            Timeout = Hang.Limit,
            DefaultRequestHeaders = { { "Cairn-Console", "1" } },
        };

    public Task<ApiReply> RedeemAsync(string link) =>
        PostAsync("session", new JsonObject { ["token"] = link.Split("#login=")[1] });

    public Task<ApiReply> GetAsync(string path) => SendAsync(() => Http.GetAsync(path));

    public Task<ApiReply> PostAsync(string path, JsonNode body) => SendAsync(() => Http.PostAsJsonAsync(path, body));

    public Task<ApiReply> ActAsync(string action, string arguments, string? confirm = null, string? identity = null) =>
        PostAsync(
            $"actions/{action}",
            new JsonObject
            {
                ["arguments"] = JsonNode.Parse(arguments.Replace('\'', '"')),
                ["confirm"] = confirm,
                ["identity"] = identity,
            }
        );

    public void Dispose() => Http.Dispose();

    /// <summary>Repeats a request while the console reports that the cluster did not answer in time.</summary>
    private static Task<ApiReply> SendAsync(Func<Task<HttpResponseMessage>> send) =>
        Hang.UntilAsync(
            async () =>
            {
                HttpResponseMessage response = await send();
                return new ApiReply(
                    response.StatusCode,
                    JsonNode.Parse(await response.Content.ReadAsStringAsync())!,
                    response
                );
            },
            static reply => reply.Status != HttpStatusCode.ServiceUnavailable
        );
}
