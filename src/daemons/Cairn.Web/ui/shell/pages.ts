import type { ComponentType } from "preact";
import { BackupsPage } from "../pages/BackupsPage";
import { ClientsPage } from "../pages/ClientsPage";
import { HostsPage } from "../pages/HostsPage";
import { LogPage } from "../pages/LogPage";
import { OperationsPage } from "../pages/OperationsPage";
import { OptionsPage } from "../pages/OptionsPage";
import { OverviewPage } from "../pages/overview/OverviewPage";
import { PgsPage } from "../pages/PgsPage";
import { PoolsPage } from "../pages/PoolsPage";
import { S3Page } from "../pages/s3/S3Page";
import { VolumesPage } from "../pages/volumes/VolumesPage";
import type { PageProps } from "../routes";

/** An entry of the navigation. */
export interface PageEntry {
  /** The first segment of the page's address. */
  name: string;
  title: string;
  component: ComponentType<PageProps>;
}

/** The start page, which is also shown for an address that names no page. */
export const OVERVIEW: PageEntry = { name: "", title: "Overview", component: OverviewPage };

/** All pages, in the order of the navigation. */
export const PAGES: PageEntry[] = [
  OVERVIEW,
  { name: "hosts", title: "Hosts and disks", component: HostsPage },
  { name: "pools", title: "Pools", component: PoolsPage },
  { name: "volumes", title: "Volumes", component: VolumesPage },
  { name: "backups", title: "Backups", component: BackupsPage },
  { name: "s3", title: "S3", component: S3Page },
  { name: "pgs", title: "Placement groups", component: PgsPage },
  { name: "operations", title: "Operations", component: OperationsPage },
  { name: "clients", title: "Clients and roles", component: ClientsPage },
  { name: "options", title: "Options", component: OptionsPage },
  { name: "log", title: "Log", component: LogPage },
];
