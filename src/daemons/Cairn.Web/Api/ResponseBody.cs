using System.Security.Cryptography;
using System.Text.Json;

namespace Cairn.Web.Api;

/// <summary>
/// An encoded response that many requests can share. A browser that already has it gets only a status.
/// </summary>
internal sealed class ResponseBody(byte[] bytes, string contentType = "application/json")
{
    private readonly string _etag = $"\"{Convert.ToHexStringLower(SHA256.HashData(bytes), 0, 12)}\"";

    public static ResponseBody From<T>(T value) =>
        new(JsonSerializer.SerializeToUtf8Bytes(value, WebJsonContext.Default.GetTypeInfo(typeof(T))!));

    public Task WriteAsync(HttpContext context, int status = StatusCodes.Status200OK)
    {
        context.Response.Headers.ETag = _etag;
        if (
            status == StatusCodes.Status200OK
            && HttpMethods.IsGet(context.Request.Method)
            && context.Request.Headers.IfNoneMatch == _etag
        )
        {
            context.Response.StatusCode = StatusCodes.Status304NotModified;
            return Task.CompletedTask;
        }

        (context.Response.StatusCode, context.Response.ContentType, context.Response.ContentLength) = (
            status,
            contentType,
            bytes.Length
        );
        return context.Response.Body.WriteAsync(bytes).AsTask();
    }
}
