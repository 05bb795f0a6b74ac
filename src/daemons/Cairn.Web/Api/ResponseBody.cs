using System.Security.Cryptography;
using System.Text.Json;

namespace Cairn.Web.Api;

/// <summary>
/// An encoded response that many requests can share. A browser that already has it gets only a status.
/// </summary>
internal sealed class ResponseBody(byte[] bytes, string contentType = "application/json")
{
    private const int ETagBytes = 12;

    private readonly string _etag = $"\"{Convert.ToHexStringLower(SHA256.HashData(bytes), 0, ETagBytes)}\"";

    public static ResponseBody From<T>(T value) =>
        new(JsonSerializer.SerializeToUtf8Bytes(value, WebJsonContext.Default.GetTypeInfo(typeof(T))!));

    public Task WriteAsync(HttpContext context, int status = StatusCodes.Status200OK)
    {
        HttpResponse response = context.Response;
        response.Headers.ETag = _etag;
        if (status == StatusCodes.Status200OK && IsCachedByBrowser(context.Request))
        {
            response.StatusCode = StatusCodes.Status304NotModified;
            return Task.CompletedTask;
        }

        response.StatusCode = status;
        response.ContentType = contentType;
        response.ContentLength = bytes.Length;
        return response.Body.WriteAsync(bytes).AsTask();
    }

    private bool IsCachedByBrowser(HttpRequest request) =>
        HttpMethods.IsGet(request.Method) && request.Headers.IfNoneMatch == _etag;
}
