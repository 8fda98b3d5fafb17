//! Chronik with each node on a volume with a cloud's limits, or on the machine's disk: alone or beside an earlier build of itself.

mod scenes;

use self::scenes::{IN_MANUAL, LOCAL, SCENES, Stage};
use crate::cluster::{Cluster, Disks, Layout};
use crate::filler::Filler;
use crate::names::Product;
use crate::numbers::short;
use crate::options::Options;
use crate::plan::Life;
use crate::programs::{Programs, target_folder};
use crate::table::{Figure, table_of};
use crate::track::{DataFolder, FOLDER};

const COLUMNS: [Product; 2] = [Product::Chronik, Product::Before];

/// All rounds, each scene on new volumes. Prints the table in Markdown, and fails if it lacks something.
pub(crate) fn run(options: &Options) -> Result<(), String> {
    options.check_rows(&SCENES.map(|it| it.0))?;
    if !rustix::process::geteuid().is_root() {
        return Err("--volumes needs root: it mounts FUSE files and loop devices".to_owned());
    }
    let programs = &Programs::prepare(options)?;
    let mut builds = Vec::from(COLUMNS);
    builds.retain(|it| options.has(*it));
    crate::process::allow_open_files()?;
    let dir = options.dir.clone().unwrap_or_else(target_folder);
    let folder = DataFolder::new(dir.join(FOLDER))?;
    let mut filler = Filler::new(&folder.0)?;
    let (mut figures, mut problems) = (Vec::new(), Vec::new());
    for round in 1..=options.rounds() {
        let chosen = SCENES.into_iter().filter(|it| options.wants(it.0));
        let chosen = chosen.filter(|it| !options.is_for_manual() || IN_MANUAL.contains(&it.0));
        for ((name, nodes, scene), &product) in
            chosen.flat_map(|it| builds.iter().map(move |of| (it, of)))
        {
            let what = format!("round {round}, {product:?}, {name}");
            eprintln!("{what}");
            filler.fill()?;
            let layout = Layout {
                product,
                nodes,
                programs,
                race: &folder.0,
                network: None,
                disks: if name.starts_with(LOCAL) {
                    Disks::Shared
                } else {
                    Disks::Volumes(options.volume)
                },
            };
            let mut note = |Figure(title, goal), value| {
                eprintln!("  {title}: {}", short(value));
                let figure = Figure(format!("{name}: {title}").leak(), goal);
                figures.push((figure, product, value));
            };
            let result = Cluster::start(layout, &Life::default()).and_then(|cluster| {
                let mut stage = Stage {
                    cluster,
                    server: &programs.server,
                    part: "",
                    lengths: options.lengths(),
                    limits: options.volume,
                    note: &mut note,
                };
                let result = scene(&mut stage);
                stage.cluster.check().and(result)
            });
            if let Err(problem) = result {
                eprintln!("  NOT MEASURED: {problem}");
                problems.push(format!("{what}: {problem}"));
            }
        }
        builds.reverse();
    }
    println!("{}", table_of("Before", COLUMNS, &figures));
    let missing = || format!("not measured:\n{}", problems.join("\n"));
    problems.is_empty().then_some(()).ok_or_else(missing)
}
