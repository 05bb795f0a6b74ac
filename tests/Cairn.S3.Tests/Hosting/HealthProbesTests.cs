using Cairn.S3.Hosting;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;
using Microsoft.Extensions.Time.Testing;

namespace Cairn.S3.Tests.Hosting;

public sealed class HealthProbesTests : IDisposable
{
    /// <summary>The status of a request that the probes have passed on.</summary>
    private const int PassedOn = StatusCodes.Status418ImATeapot;

    private readonly FakeTimeProvider _time = new();
    private readonly CancellationTokenSource _stopping = new();
    private readonly RequestDelegate _serve;
    private Task _catalog = Task.CompletedTask;
    private int _reads;

    public HealthProbesTests() =>
        _serve = new HealthProbes(ReadCatalogAsync, ["s3.test"], _time, _stopping.Token).Intercept(PassOnAsync);

    public void Dispose() => _stopping.Dispose();

    [Fact]
    public async Task A_gateway_whose_catalog_does_not_answer_is_alive_but_not_ready()
    {
        _catalog = new TaskCompletionSource().Task;
        Task<int>[] flood = [.. Enumerable.Range(0, 100).Select(_ => GetAsync("/_health/ready"))];
        _time.Advance(HealthProbes.CatalogTimeout);

        Assert.All(await Task.WhenAll(flood), static status => Assert.Equal(503, status));
        Assert.Equal(200, await GetAsync("/_health/live"));
        Assert.Equal(1, _reads);

        _catalog = Task.CompletedTask;
        Assert.Equal(200, await GetAsync("/_health/ready"));
    }

    [Fact]
    public async Task A_result_is_reused_for_a_second_unless_the_gateway_is_stopping()
    {
        await GetAsync("/readyz");
        await GetAsync("/minio/health/ready");
        _time.Advance(HealthProbes.ResultLifetime);
        Assert.Equal(200, await GetAsync("/healthz"));
        Assert.Equal(2, _reads);

        await _stopping.CancelAsync();
        Assert.Equal(503, await GetAsync("/healthz"));
    }

    [Theory]
    [InlineData("/healthz", "Host", "photos.s3.test")]
    [InlineData("/minio/health/live", "Authorization", "AWS4-HMAC-SHA256 ...")]
    [InlineData("/healthz?list-type=2", "Host", "s3.test")]
    public async Task A_request_for_a_bucket_is_not_a_probe(string target, string header, string value) =>
        Assert.Equal(PassedOn, await GetAsync(target, header, value));

    private static Task PassOnAsync(HttpContext http)
    {
        http.Response.StatusCode = PassedOn;
        return Task.CompletedTask;
    }

    private Task ReadCatalogAsync()
    {
        _reads++;
        return _catalog;
    }

    private async Task<int> GetAsync(string target, string header = "Host", string value = "s3.test:7480")
    {
        DefaultHttpContext http = new();
        http.Request.Method = "GET";
        http.Request.Headers[header] = value;
        http.Features.GetRequiredFeature<IHttpRequestFeature>().RawTarget = target;
        await _serve(http);
        return http.Response.StatusCode;
    }
}
