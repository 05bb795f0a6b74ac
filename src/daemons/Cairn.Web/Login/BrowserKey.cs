using Microsoft.Extensions.Primitives;

namespace Cairn.Web.Login;

/// <summary>
/// A value that the caller chooses when it logs in, and sends in a header with every request. A session's cookie is
/// valid only together with it. Browsers share cookies among all ports of a host, so another service there can read or
/// set the cookie. The front end keeps a random key in its local storage, which is not shared.
/// </summary>
internal static class BrowserKey
{
    /// <summary>
    /// Another site can send this header only after a CORS preflight, which the console never grants.
    /// </summary>
    public const string Header = "Cairn-Console";

    private const int MaxLength = 64;

    /// <summary>Returns the key in the request's header, or null if there is no valid one.</summary>
    public static string? Read(HttpRequest request) => Parse(request.Headers[Header]);

    /// <summary>Returns the only value of a header or a parameter, or null unless that is a valid key.</summary>
    public static string? Parse(StringValues values)
    {
        string? key = values.Count == 1 ? values[0] : null;
        return key is { Length: > 0 and <= MaxLength } ? key : null;
    }

    /// <summary>Whether the browser reports that a request does not come from one of the console's pages.</summary>
    public static bool IsFromElsewhere(HttpRequest request)
    {
        StringValues site = request.Headers["Sec-Fetch-Site"];
        return site.Count > 0 && site[0] != "same-origin";
    }
}
