namespace Cairn.Cluster.Tests.Web;

/// <summary>
/// These tests run alone. Chromium aborts its requests with ERR_NETWORK_CHANGED whenever the host gains or loses an
/// address, and other tests create networks.
/// </summary>
[CollectionDefinition(nameof(BrowserIsolation), DisableParallelization = true)]
public sealed class BrowserIsolation;
