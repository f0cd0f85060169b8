//! The task of an owner that drives its splits. It sleeps while none is open.

use std::sync::Arc;

use headwater_core::values::Split;
use headwater_engine::{Engine, SplitDriver};
use headwater_os::abort::AbortOnPanic;
use headwater_replication::split::Target;
use headwater_storage::Error;
use headwater_store_client as objects;

use crate::common::blocking;
use crate::config::Config;
use crate::config::compared::split::Comparison;
use crate::dispatch::Service;

/// Starts the task of a node that has just been promoted. It runs until the drain.
pub(super) fn start(engine: &Arc<Engine>, service: Arc<Service>) {
    let Some(driver) = SplitDriver::new(engine, Arc::new(objects::connect)) else { return };
    let config = Arc::clone(&service.app.config);
    let driver =
        driver.checking(Arc::new(move |target, split| check_nodes(&config, target, split)));
    let engine = Arc::clone(engine);
    drop(tokio::spawn(async move {
        tokio::select! {
            () = drive(driver, &engine, &service) => {}
            () = service.app.shutdown.drain() => {}
        }
    }));
}

fn check_nodes(config: &Config, target: &Target, split: &Split) -> Result<(), Error> {
    let nodes = target.running_nodes()?;
    let comparison = Comparison::new(config, &nodes, &split.buckets);
    if let Some(objection) = comparison.objection()
        && !target.allows_weaker_access()?
    {
        return Err(Error::format("", objection));
    }
    if let Some(weaknesses) = comparison.weaknesses() {
        tracing::warn!("the split goes on, although {weaknesses}");
    }
    Ok(())
}

async fn drive(mut driver: SplitDriver, engine: &Engine, service: &Service) {
    let mut known = engine.placement();
    loop {
        while engine.open_split().is_none() {
            engine.split_stepped().await;
        }
        let step = blocking::upload(move || {
            // Without this task, a fence would stay.
            let _needed = AbortOnPanic::new("a step of a split");
            (driver.step(), driver)
        });
        let Ok((pause, stepped)) = step.await else { return };
        driver = stepped;
        if engine.placement() != known {
            known = engine.placement();
            service.reload(engine);
        }
        tokio::time::sleep(pause.unwrap_or_default()).await;
    }
}
