using Cairn.Web.Api;

namespace Cairn.Web.Hosting;

/// <summary>Serves the front end from the executable, and adds the security headers to every response.</summary>
internal static class StaticAssets
{
    /// <summary>
    /// Trusted Types make the browser refuse any assignment of HTML, so a name can only ever become text.
    /// </summary>
    private const string ContentSecurityPolicy =
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
        + "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
        + "require-trusted-types-for 'script'";

    private static readonly Dictionary<string, ResponseBody> Files = new()
    {
        ["/"] = Load("index.html", "text/html; charset=utf-8"),
        ["/main.js"] = Load("main.js", "text/javascript; charset=utf-8"),
        ["/main.css"] = Load("main.css", "text/css; charset=utf-8"),
        ["/icon.svg"] = Load("icon.svg", "image/svg+xml"),
    };

    public static Task ServeAsync(HttpContext context, RequestDelegate next)
    {
        IHeaderDictionary headers = context.Response.Headers;
        headers.ContentSecurityPolicy = ContentSecurityPolicy;
        headers.XContentTypeOptions = "nosniff";
        headers.CacheControl = "no-store";
        headers["Referrer-Policy"] = "same-origin";
        headers["Cross-Origin-Opener-Policy"] = "same-origin";
        headers["Cross-Origin-Resource-Policy"] = "same-origin";

        string path = context.Request.Path.Value ?? "";
        if (!HttpMethods.IsGet(context.Request.Method) || !Files.TryGetValue(path, out ResponseBody? file))
        {
            return next(context);
        }

        headers.CacheControl = "no-cache";
        return file.WriteAsync(context);
    }

    public static byte[] ReadResource(string name)
    {
        using Stream resource = typeof(StaticAssets).Assembly.GetManifestResourceStream(name)!;
        byte[] bytes = new byte[resource.Length];
        resource.ReadExactly(bytes);
        return bytes;
    }

    private static ResponseBody Load(string name, string type) => new(ReadResource($"ui/{name}"), type);
}
