namespace Cairn.Web.Login;

/// <summary>A single sign-on has failed. The message is for the log, and the code selects the login page's text.</summary>
/// <param name="code">One of the constants, each of which has a text in ui/api/session.ts.</param>
internal sealed class LoginException(string code, string message) : Exception(message)
{
    public const string Claims = "claims";
    public const string Denied = "denied";
    public const string Expired = "expired";
    public const string Failed = "failed";
    public const string Refused = "refused";
    public const string Unlisted = "unlisted";
    public const string Unverified = "unverified";

    public string Code => code;
}
