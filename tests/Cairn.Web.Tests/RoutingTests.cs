using System.Net;
using System.Text.Json.Nodes;
using static System.Net.HttpStatusCode;

namespace Cairn.Web.Tests;

/// <summary>Tests that each resource has exactly one path, and that no other spelling avoids a check.</summary>
[Collection(nameof(ConsoleCollection))]
public sealed class RoutingTests(ConsoleFixture fixture)
{
    [Theory]
    [InlineData("GET", "/api/Pools")]
    [InlineData("GET", "/API/pools")]
    [InlineData("GET", "/api/pools/")]
    [InlineData("GET", "/api//pools")]
    [InlineData("GET", "/api%2Fpools")]
    [InlineData("GET", "/api/%2570ools")]
    [InlineData("GET", "/api/OPENAPI.json")]
    [InlineData("GET", "/api/unknown")]
    [InlineData("GET", "/unknown.js")]
    [InlineData("GET", "/api/actions/crash-archive")]
    [InlineData("POST", "/api/pools")]
    [InlineData("POST", "/")]
    [InlineData("POST", "/api/actions/Crash-Archive")]
    [InlineData("POST", "/api/actions/crash-archive/")]
    [InlineData("POST", "/api/actions/crash-archive%2Fpreview")]
    [InlineData("POST", "/api/actions/crash-archive/PREVIEW")]
    [InlineData("PUT", "/api/session")]
    [InlineData("OPTIONS", "/api/session")]
    public async Task Another_path_or_method_is_not_found_even_before_logging_in(string method, string path)
    {
        using ApiClient anonymous = new(fixture.Console.Url);

        using HttpResponseMessage response = await SendAsync(anonymous, method, path);

        await AssertErrorAsync(response, NotFound, "NOT_FOUND");
    }

    [Theory]
    [InlineData("POST", "/api/actions/crash-archive")]
    [InlineData("POST", "/API/actions/crash-archive/")]
    [InlineData("POST", "/%61pi/actions/crash-archive")]
    [InlineData("POST", "/api/session")]
    [InlineData("DELETE", "/api/session")]
    [InlineData("OPTIONS", "/api/session")]
    [InlineData("POST", "/unknown")]
    public async Task Any_method_other_than_GET_needs_the_CSRF_header(string method, string path)
    {
        using ApiClient anonymous = new(fixture.Console.Url);
        anonymous.Http.DefaultRequestHeaders.Clear();

        using HttpResponseMessage response = await SendAsync(anonymous, method, path);

        await AssertErrorAsync(response, Forbidden, "PERMISSION_DENIED");
    }

    [Theory]
    [InlineData("GET", "/api/pools")]
    [InlineData("GET", "/api/%70ools")]
    [InlineData("GET", "/api/session/../pools")]
    [InlineData("GET", "/api/pools?unknown=1")]
    [InlineData("GET", "/api/operations")]
    [InlineData("POST", "/api/actions/crash-archive")]
    [InlineData("POST", "/api/actions/crash-archive/preview")]
    public async Task The_session_is_checked_before_the_parameters_and_the_body(string method, string path)
    {
        using ApiClient anonymous = new(fixture.Console.Url);

        using HttpResponseMessage response = await SendAsync(anonymous, method, path);

        await AssertErrorAsync(response, Unauthorized, "TOKEN_INVALID");
    }

    [Fact]
    public async Task HEAD_is_not_treated_as_GET()
    {
        using ApiClient anonymous = new(fixture.Console.Url);

        using HttpResponseMessage response = await SendAsync(anonymous, "HEAD", "/api/session");

        Assert.Equal(NotFound, response.StatusCode);
    }

    /// <summary>The guide's commands use curl, which labels a body as a form.</summary>
    [Fact]
    public async Task A_body_is_read_as_JSON_whatever_its_content_type()
    {
        using ApiClient anonymous = new(fixture.Console.Url);
        using StringContent body = new("""{"token": "invalid"}""", null, "application/x-www-form-urlencoded");

        using HttpResponseMessage response = await anonymous.Http.PostAsync("session", body);

        await AssertErrorAsync(response, Unauthorized, "TOKEN_INVALID");
    }

    [Fact]
    public async Task A_body_that_is_too_large_is_refused()
    {
        using ApiClient anonymous = new(fixture.Console.Url);
        anonymous.Http.DefaultRequestHeaders.ExpectContinue = true;
        using StringContent body = new(new string(' ', 64 << 10) + """{"token": "invalid"}""");

        using HttpResponseMessage response = await anonymous.Http.PostAsync("session", body);

        await AssertErrorAsync(response, BadRequest, "INVALID_ARGUMENT");
    }

    [Fact]
    public async Task The_description_of_the_API_needs_no_session()
    {
        using ApiClient anonymous = new(fixture.Console.Url);

        ApiReply reply = await anonymous.GetAsync("openapi.json");

        Assert.NotNull(reply.Expect(OK)["paths"]!["/api/actions/pool-create/preview"]!["post"]);
    }

    private static async Task AssertErrorAsync(HttpResponseMessage response, HttpStatusCode status, string code)
    {
        Assert.Equal(status, response.StatusCode);
        Assert.True(response.Headers.Contains("Content-Security-Policy"));

        JsonNode error = JsonNode.Parse(await response.Content.ReadAsStringAsync())!;
        Assert.Equal(code, (string?)error["code"]);
    }

    /// <summary>Sends a request without a body, and with the path exactly as it is given.</summary>
    private async Task<HttpResponseMessage> SendAsync(ApiClient client, string method, string path)
    {
        UriCreationOptions verbatim = new() { DangerousDisablePathAndQueryCanonicalization = true };
        using HttpRequestMessage request = new(new HttpMethod(method), new Uri(fixture.Console.Url + path, verbatim));
        return await client.Http.SendAsync(request);
    }
}
