using System.Security.Claims;
using System.Text.Json;
using Cairn.Common;
using Cairn.Web.Api;
using Cairn.Web.Hosting;
using Microsoft.AspNetCore.Authentication;
using Microsoft.AspNetCore.Authentication.OpenIdConnect;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.DataProtection;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.IdentityModel.Protocols.OpenIdConnect;

namespace Cairn.Web.Login;

/// <summary>The file given with <c>--oidc</c>.</summary>
/// <param name="Users">The client for each value of the claim. Nobody else can log in.</param>
internal sealed record OidcSettings(
    string Issuer,
    string ClientId,
    string ClientSecret,
    IReadOnlyDictionary<string, string> Users,
    string Claim = "email"
);

/// <summary>
/// Logs users in with the framework's OpenID Connect handler, using the authorization code flow with PKCE.
/// </summary>
internal sealed class OidcLogin
{
    private const string Scheme = "oidc";

    private readonly string _path;
    private readonly SessionRegistry _sessions;
    private readonly TimeProvider _time;
    private readonly ILogger _logger;
    private readonly OidcSettings _settings;
    private readonly Lock _lock = new();
    private IReadOnlyDictionary<string, string> _users;
    private (long At, string? Problem) _lastRead;

    public OidcLogin(string path, SessionRegistry sessions, TimeProvider time, ILogger logger)
    {
        (_path, _sessions, _time, _logger, _settings) = (path, sessions, time, logger, Read(path));
        _users = _settings.Users;
    }

    public void Register(WebApplicationBuilder builder)
    {
        // Failures are shown to the user, and anyone can cause them.
        builder.Logging.AddFilter("Microsoft.AspNetCore.Authentication", LogLevel.None);

        // The only scheme would otherwise be asked to authenticate every request.
        AppContext.SetSwitch("Microsoft.AspNetCore.Authentication.SuppressAutoDefaultScheme", true);
        AuthenticationBuilder authentication = builder.Services.AddSingleton(_time).AddAuthentication();

        // The keys protect only logins in progress, so they are not stored.
        builder.Services.AddSingleton<IDataProtectionProvider>(new EphemeralDataProtectionProvider());
        builder.Services.Remove(
            builder.Services.Single(static s => s.ImplementationType?.Name == "DataProtectionHostedService")
        );
        authentication.AddOpenIdConnect(Scheme, options =>
        {
            (options.Authority, options.ClientId, options.ClientSecret) = (
                _settings.Issuer,
                _settings.ClientId,
                _settings.ClientSecret
            );
            (options.ResponseType, options.ResponseMode, options.CallbackPath) = ("code", "query", "/oidc/callback");
            options.SignInScheme = "unused"; // The session is started below.
            (options.MapInboundClaims, options.GetClaimsFromUserInfoEndpoint) = (false, true);
            (options.RemoteSignOutPath, options.SignedOutCallbackPath) = (null, null);
            options.RequireHttpsMetadata = !new Uri(_settings.Issuer).IsLoopback;
            options.BackchannelTimeout = TimeSpan.FromSeconds(10);
            options.Scope.Add("email");
            options.ClaimActions.Clear();
            options.ClaimActions.MapAll();
            foreach (CookieBuilder cookie in new[] { options.NonceCookie, options.CorrelationCookie })
            {
                (cookie.SameSite, cookie.SecurePolicy) = (SameSiteMode.Lax, CookieSecurePolicy.SameAsRequest);
            }

            // The handler relies on TLS alone for a token from the token endpoint, if it has no signature.
            options.Events.OnTokenValidated = token =>
                token.SecurityToken.RawSignature is { Length: > 0 }
                    ? RequireAddressWithVerificationAsync(
                        JsonElement.Parse(token.SecurityToken.Payload.SerializeToJson())
                    )
                    : throw new AdminException(ErrorCode.PermissionDenied, "the provider has not signed the ID token");
            options.Events.OnUserInformationReceived = info =>
                RequireAddressWithVerificationAsync(info.User.RootElement);
            options.Events.OnTicketReceived = ticket =>
            {
                ticket.HandleResponse();
                LogIn(ticket.HttpContext, ticket.Principal!);
                return Task.CompletedTask;
            };
        });
    }

    public static void AddTo(WebApplication server) =>
        server
            .Use(ShowFailureAsync)
            .UseAuthentication()
            .Use(
                static (context, next) =>
                    context.Request.Path == "/oidc/login"
                        ? context.ChallengeAsync(Scheme, new() { RedirectUri = "/" })
                        : next(context)
            );

    private static async Task ShowFailureAsync(HttpContext context, RequestDelegate next)
    {
        try
        {
            await next(context);
        }
        catch (Exception e) when (context.Request.Path.StartsWithSegments("/oidc") && !context.Response.HasStarted)
        {
            // A cookie carries the reason, because anyone could put a misleading one into a link.
            Exception cause = e.GetBaseException();
            string reason = cause is AuthenticationFailureException or OpenIdConnectProtocolException
                ? "the provider refused the login, or the attempt has expired"
                : PrintableText.Truncate(cause.Message, 300);
            context.Response.Cookies.Append("cairn-login-error", reason, new() { MaxAge = TimeSpan.FromSeconds(10) });
            context.Response.Redirect("/");
        }
    }

    private static OidcSettings Read(string path)
    {
        try
        {
            return
                JsonSerializer.Deserialize(File.ReadAllBytes(path), WebJsonContext.Default.OidcSettings) is { } settings
                && Uri.TryCreate(settings.Issuer, UriKind.Absolute, out Uri? issuer)
                && issuer is { Scheme: "https" } or { Scheme: "http", IsLoopback: true }
                && settings.ClientId.Length > 0
                && settings.Users.Values.All(static user =>
                    EntityName.TryParse(user, out var name) && name.Type == EntityType.Client
                )
                ? settings
                : throw new JsonException(
                    "expected an HTTPS URL as the issuer, a client ID, and client.NAME for each user"
                );
        }
        catch (Exception e) when (e is JsonException or IOException or UnauthorizedAccessException)
        {
            throw new AdminException(ErrorCode.InvalidArgument, $"cannot use {path}: {e.Message}");
        }
    }

    /// <summary>
    /// The claims of both responses are merged, so one of them must not vouch for an address that only the other names.
    /// </summary>
    private Task RequireAddressWithVerificationAsync(JsonElement claims) =>
        _settings.Claim == "email"
        && claims.TryGetProperty("email_verified", out _)
        && !(claims.TryGetProperty("email", out JsonElement address) && address.ValueKind == JsonValueKind.String)
            ? throw new AdminException(
                ErrorCode.PermissionDenied,
                "the provider has sent 'email_verified' without the address"
            )
            : Task.CompletedTask;

    private void LogIn(HttpContext context, ClaimsPrincipal principal)
    {
        string identity = principal.FindAll(_settings.Claim).Select(static c => c.Value).Distinct().ToArray()
            is [var value]
            ? value
            : throw new AdminException(
                ErrorCode.PermissionDenied,
                $"the provider did not send exactly one claim '{_settings.Claim}'"
            );

        // At many providers, anyone can enter any address.
        if (
            _settings.Claim == "email"
            && principal.FindAll("email_verified").Select(static c => c.Value.ToUpperInvariant()).Distinct().ToArray()
                is not ["TRUE"]
        )
        {
            throw new AdminException(
                ErrorCode.PermissionDenied,
                $"the provider has not verified the address {identity}"
            );
        }

        string user = FindUser(identity)
            ?? throw new AdminException(
                ErrorCode.PermissionDenied,
                $"{identity} is not among the console's users; ask an administrator"
            );
        _sessions.LogIn(context, user, PrintableText.Sanitize(identity), () => FindUser(identity) == user);
        context.Response.Redirect("/");
    }

    /// <summary>
    /// The users are read again every second, so that removing one ends the sessions. An unusable file admits nobody.
    /// </summary>
    private string? FindUser(string identity)
    {
        lock (_lock)
        {
            if (_time.GetElapsedTime(_lastRead.At) > TimeSpan.FromSeconds(1))
            {
                try
                {
                    (_users, _lastRead) = (Read(_path).Users, (_time.GetTimestamp(), null));
                }
                catch (AdminException e)
                {
                    if (_lastRead.Problem != e.Message)
                    {
                        _logger.Failed("read the users of OpenID Connect", e.Message);
                    }

                    (_users, _lastRead) = (new Dictionary<string, string>(), (_time.GetTimestamp(), e.Message));
                }
            }

            return _users.GetValueOrDefault(identity);
        }
    }
}
